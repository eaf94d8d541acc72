//! Plans a return to an earlier moment: `rewind list`, `rewind restore`, and the rewind of `failover --to`.

pub mod brake;
pub mod list;
mod object;
pub mod order;
mod real;
pub mod restore;
mod selection;
pub mod standby;
#[cfg(test)]
mod tests;
pub mod time;

pub use object::key_value;
pub use selection::Selection;

/// Renders a count, a heading and at most `limit` lines below it. Empty if there are no lines.
fn section(heading: &str, lines: &[String], limit: usize) -> String {
    if lines.is_empty() {
        return String::new();
    }
    let mut text = common_text::wrap(heading, &format!("{:>7}  ", lines.len()), "         ");
    text.extend(lines.iter().take(limit).map(|line| format!("           {line}\n")));
    if lines.len() > limit {
        text += &format!("           … and {} more\n", lines.len() - limit);
    }
    text
}
