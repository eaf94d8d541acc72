//! Checks a template and rewrites it for the engine, with the same line numbers.
//!
//! | Weakness of the engine | Remedy |
//! |---|---|
//! | Parentheses and `else if` recurse without limit | Their depth is limited |
//! | Each operand is copied, and the copies are not counted | `.a` becomes `(_ .a)`; that function counts its argument |
//! | Functions cannot change a dictionary | `set $d …` becomes `($d = set $d …)` |
//! | There is no `else with` | It becomes a nested `with` |

use crate::error::Error;
use crate::literal;

const SPACE: [char; 4] = [' ', '\t', '\r', '\n'];
const BLOCKS_MAX: usize = 64;
const PARENTHESES_MAX: usize = 32;
const NUMBER_BYTES_MAX: usize = 64;

/// The functions that change their first argument.
const MUTATING: [&str; 6] = ["set", "unset", "merge", "mustMerge", "mergeOverwrite", "mustMergeOverwrite"];

type Step<T> = Result<T, &'static str>;

/// Returns the text to give to the engine.
pub fn rewrite(text: &str) -> Result<String, Error> {
    let mut scanner = Scanner { rest: text, blocks: Vec::new() };
    scanner.template().map_err(|reason| {
        let consumed = text.strip_suffix(scanner.rest).unwrap_or(text);
        Error::new(1 + consumed.matches('\n').count(), reason)
    })
}

struct Scanner<'a> {
    rest: &'a str,
    blocks: Vec<Block<'a>>,
}

/// An open block.
struct Block<'a> {
    keyword: &'a str,
    /// The template text from the block's opening action onward, used for line numbers in errors.
    start: &'a str,
    /// The number of `else if` or `else with` branches.
    branches: usize,
}

impl<'a> Scanner<'a> {
    fn template(&mut self) -> Step<String> {
        let mut output = String::new();
        while let Some((text, action)) = self.rest.split_once("{{") {
            let trimmed = action.strip_prefix('-').and_then(|rest| rest.strip_prefix(SPACE));
            self.rest = trimmed.unwrap_or(action);
            output.extend([text, "{{", self.since(action)]);
            if let Some(comment) = self.rest.strip_prefix("/*") {
                let start = self.rest;
                self.rest = comment.split_once("*/").ok_or("a comment is not closed")?.1;
                output += self.since(start);
            } else {
                output += &self.action()?;
            }
            output += self.space();
            let end = if output.ends_with(SPACE) && self.rest.starts_with('-') { "-}}" } else { "}}" };
            self.rest = self.rest.strip_prefix(end).ok_or("expected }}")?;
            output += end;
        }
        if let Some(block) = self.blocks.pop() {
            self.rest = block.start;
            return Err("this block has no {{ end }}");
        }
        Ok(output + self.rest)
    }

    fn action(&mut self) -> Step<String> {
        let start = self.rest;
        self.space();
        let keyword = self.take(is_name);
        self.space();
        let mut output = self.since(start).to_owned();
        if matches!(keyword, "if" | "range" | "with" | "define" | "block") {
            self.blocks.push(Block { keyword, start, branches: 0 });
        }
        match keyword {
            "if" | "range" | "with" => output += &self.pipeline(0)?,
            "define" | "block" | "template" => {
                if !self.rest.starts_with(['"', '`']) {
                    return Err("expected the name of a template in quotes");
                }
                output += &(self.literal()? + self.space());
                if !self.is_at_end() {
                    output += &self.pipeline(0)?;
                }
            }
            "else" if !self.is_at_end() => {
                let keyword = self.take(is_name);
                let block = self.blocks.last_mut().filter(|block| block.keyword == keyword);
                block.filter(|_| matches!(keyword, "if" | "with")).ok_or("unexpected text after else")?.branches += 1;
                output.extend(["}}{{", keyword, &self.pipeline(0)?]);
            }
            "end" => output += &"}}{{end ".repeat(self.blocks.pop().ok_or("unexpected {{ end }}")?.branches),
            "else" | "break" | "continue" => {}
            _ => {
                self.rest = start;
                output = self.pipeline(0)?;
            }
        }
        if self.blocks.iter().map(|block| 1 + block.branches).sum::<usize>() > BLOCKS_MAX {
            return Err("the template exceeds the limit of 64 nested blocks and else branches");
        }
        Ok(output)
    }

    fn pipeline(&mut self, depth: usize) -> Step<String> {
        if depth > PARENTHESES_MAX {
            return Err("the template exceeds the limit of 32 nested parentheses");
        }
        let declaration = self.declaration();
        let mut output = String::new();
        let mut has_mutation = false;
        loop {
            let (command, changed) = self.command(depth, !output.is_empty())?;
            output += &command;
            if let Some(variable) = changed {
                if std::mem::replace(&mut has_mutation, true) {
                    return Err("a pipeline can change only one variable. Use several actions");
                }
                output = format!(" _ ({variable} = {output}) ");
            }
            let Some(rest) = self.rest.strip_prefix('|') else { break };
            self.rest = rest;
            output.push('|');
        }
        Ok(if depth > 0 && !declaration.is_empty() {
            format!("_ ({declaration}{output})")
        } else {
            format!("{declaration}{output}")
        })
    }

    /// Reads `$a :=`, `$a =` or `$a, $b :=`, if present.
    fn declaration(&mut self) -> &'a str {
        let start = self.rest;
        let variables = self.take(|c| is_name(c) || SPACE.contains(&c) || "$,".contains(c));
        let is_declaration = variables.split(',').all(|name| is_variable(name.trim_matches(SPACE)));
        let rest = self.rest.strip_prefix(":=").or(self.rest.strip_prefix('='));
        self.rest = rest.filter(|_| is_declaration).unwrap_or(start);
        self.since(start)
    }

    /// Returns the command, and the variable that it changes.
    fn command(&mut self, depth: usize, is_piped: bool) -> Step<(String, Option<&'a str>)> {
        let mut output = self.space().to_owned();
        let mut operands = Vec::new();
        while !self.is_at_end() {
            let start = self.rest;
            output += &self.operand(depth)?;
            operands.push(self.since(start));
            let space = self.space();
            if space.is_empty() && !self.is_at_end() {
                return Err("unexpected character. To read a key with punctuation, use index");
            }
            output += space;
        }
        match operands[..] {
            [] => Err("a value is missing"),
            ["nil", ..] => Err("nil is not a command"),
            [name, target, ..] if MUTATING.contains(&name) && target != "$" && is_variable(target) => {
                Ok((output, Some(target)))
            }
            ["set" | "unset", target, ..] if target.starts_with(['.', '$']) => {
                Err("set and unset cannot change a field. Assign the dictionary to a variable first")
            }
            [name, ..] if name.starts_with(char::is_alphabetic) && !matches!(name, "true" | "false") => {
                Ok((output, None))
            }
            _ if is_piped || operands.len() > 1 => Err("only a function can take arguments"),
            [value, ..] if value.starts_with(['.', '$', '(']) => Ok((output, None)),
            // Wrap constants in a call to `_`, so that the deadline is checked.
            _ => Ok((format!(" _ {output}"), None)),
        }
    }

    fn operand(&mut self, depth: usize) -> Step<String> {
        let is_path = |c| is_name(c) || c == '.';
        let start = self.rest;
        if start.starts_with(['"', '`', '\'']) {
            self.literal()
        } else if let Some(rest) = start.strip_prefix('(') {
            self.rest = rest;
            let inner = self.pipeline(depth + 1)?;
            self.rest = self.rest.strip_prefix(')').ok_or("a parenthesis is not closed")?;
            Ok(format!("({inner}){}", self.take(is_path)))
        } else if start.trim_start_matches(['+', '-', '.']).starts_with(|c: char| c.is_ascii_digit()) {
            let number = self.take(|c| c.is_ascii_alphanumeric() || "+-._".contains(c));
            if number.len() > NUMBER_BYTES_MAX {
                return Err("a number exceeds the limit of 64 characters");
            }
            // Reject hexadecimal floats, because the template engine takes milliseconds to parse each one.
            if number.contains(['p', 'P']) {
                return Err("hexadecimal fractions are not supported");
            }
            Ok(if number.starts_with('.') { format!("(_ {number})") } else { number.to_owned() })
        } else if let Some(rest) = start.strip_prefix(['.', '$']) {
            self.rest = rest;
            self.take(is_path);
            Ok(format!("(_ {})", self.since(start)))
        } else if start.starts_with(char::is_alphabetic) {
            Ok(self.take(is_path).to_owned())
        } else {
            Err("unexpected character")
        }
    }

    fn literal(&mut self) -> Step<String> {
        let (form, rest) = literal::read(self.rest)?;
        self.rest = rest;
        Ok(form)
    }

    /// Whether a command ends here.
    fn is_at_end(&self) -> bool {
        self.rest.is_empty() || self.rest.starts_with(['|', ')', '}']) || self.rest.starts_with("-}}")
    }

    fn space(&mut self) -> &'a str {
        self.take(|c| SPACE.contains(&c))
    }

    fn take(&mut self, accepts: impl Fn(char) -> bool) -> &'a str {
        let start = self.rest;
        self.rest = start.trim_start_matches(accepts);
        self.since(start)
    }

    /// Returns the text consumed since `self.rest` was equal to `start`.
    fn since(&self, start: &'a str) -> &'a str {
        &start[..start.len() - self.rest.len()]
    }
}

fn is_name(c: char) -> bool {
    c.is_alphanumeric() || c == '_'
}

fn is_variable(text: &str) -> bool {
    text.strip_prefix('$').is_some_and(|name| name.chars().all(is_name))
}
