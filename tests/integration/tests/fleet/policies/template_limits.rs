//! No template panics, exhausts the stack or the memory, runs without end, or puts data into an error.

use anyhow::Result;
use etcd_sync_catalog_template::{Error, Template, function_names};
use etcd_sync_harness::data::Random;
use etcd_sync_harness::soak;
use serde_json::json;

use super::templates::{corpus, corpus_data};

fn render(text: &str) -> Result<String, String> {
    render_with(text, Template::parse)
}

fn render_with(text: &str, parse: fn(&str) -> Result<Template, Error>) -> Result<String, String> {
    let mut data = corpus_data();
    data["secret"] = json!({"token": "s3cr3t"});
    let result = parse(text).and_then(|template| template.render(&data)).map_err(|error| error.to_string());
    // A panic in the thread of the engine's lexer shows as a closed channel.
    result.inspect_err(|error| assert!(!error.contains("s3cr3t") && !error.contains("channel"), "{text}: {error}"))
}

fn assert_refused(text: &str, reason: &str) {
    let parse = if reason.ends_with("limit of 1 s") { Template::parse } else { Template::parse_without_time_limit };
    let error = render_with(text, parse).err();
    assert!(error.as_ref().is_some_and(|error| error.contains(reason)), "{text:.200}: {error:?} lacks {reason:?}");
}

fn assert_limit(limit: usize, reason: &str, template: impl Fn(usize) -> String) {
    assert_eq!(render_with(&template(limit), Template::parse_without_time_limit).err(), None, "{reason}");
    assert_refused(&template(limit + 1), reason);
}

fn parentheses(depth: usize) -> String {
    format!("{{{{ {}.{} }}}}", "($a := merge $d ".repeat(depth), ")".repeat(depth))
}

#[test]
fn template_is_accepted_at_each_limit_and_rejected_above_it() {
    assert_limit(64 << 10, "64 KiB", |bytes| "a".repeat(bytes));
    assert_limit(1 << 20, "1 MiB", |bytes| format!("{{{{ repeat {bytes} `a` }}}}"));
    // The template itself is the first call, and the last one has the deepest possible expression.
    assert_limit(100, "100 nested calls", |calls| {
        let define = |n: usize| format!("{{{{ template `{n}` }}}}{{{{ end }}}}{{{{ define `{n}` }}}}");
        let chain: String = (3..=calls).map(define).collect();
        ["{{ template `2` }}{{ define `2` }}", &chain, "{{ $d := dict }}", &parentheses(32), "{{ end }}"].concat()
    });
    let blocks = |depth, body: &str| ["{{ if 1 }}".repeat(depth), body.into(), "{{ end }}".repeat(depth)].concat();
    assert_limit(64, "64 nested blocks", |depth| blocks(depth, ""));
    assert_limit(63, "64 nested blocks", |count| blocks(1, &"{{ else if 1 }}".repeat(count)));
    assert_limit(32, "32 nested parentheses", |depth| blocks(64, &["{{ $d := dict }}", &parentheses(depth)].concat()));
    assert_limit(10_000, "10,000", |digits| format!("{{{{ printf `%.{digits}f` 0.5 }}}}"));
    assert_limit(1_024, "1 KiB", |bytes| format!("{{{{ regexMatch (repeat {bytes} `a`) `` }}}}"));
}

#[test]
fn unbounded_template_loops_and_recursion_fail_with_a_limit_error() {
    assert_refused("{{ range 9223372036854775807 }}{{ end }}", "line 1: rendering exceeds the limit of 1 s");
    assert_refused("{{ range 1000 }}{{ $_ := uniq (until 60000) }}{{ end }}", "limit of 1 s");
    assert_refused("{{ define `r` }}{{ template `r` }}{{ end }}{{ template `r` }}", "100 nested calls");
    assert_refused(&["{{", &"(".repeat(60_000)].concat(), "32 nested parentheses");
    assert_refused("{{ $a := 1 }}{{ range 100000 }}{{ $a = list $a }}{{ end }}", "128 levels");
}

#[test]
fn template_that_would_exceed_memory_limit_is_rejected() {
    for (action, reason) in [
        (&*format!("list{}", " $a".repeat(2_000)), "32 MiB"),
        (&format!("{}1", "$b := $a }}{{ ".repeat(1_000)), "32 MiB"),
        ("range 99 }}{{ $a = print $a $a }}{{ end", "4 MiB"),
        ("repeat 9223372036854775807 $a", "4 MiB"),
        ("indent 9223372036854775807 $a", "4 MiB"),
        ("replace `` $a $a", "4 MiB"),
        ("join $a (until 9000)", "4 MiB"),
        ("wrapWith 1 $a $a", "4 MiB"),
        ("splitList `` $a", "4 MiB"),
        ("until 9223372036854775807", "4 MiB"),
        ("fromJson (repeat 70000 `[`)", "4 MiB"),
        ("printf (repeat 200 `%[1]s`) $a", "4 MiB"),
        ("printf `%9999d` (until 9000)", "4 MiB"),
        ("printf `%.*f` 70000 0.5", "10,000"),
        ("regexReplaceAll `a+` (trunc 9000 $a) (repeat 500 `$0`)", "4 MiB"),
        ("regexMatch `(a?){999}b` $a", "size limit"),
    ] {
        assert_refused(&["{{ $a := repeat 200000 `a` }}{{ ", action, " }}"].concat(), reason);
    }
}

#[test]
fn template_errors_report_line_and_reason_without_input_values() {
    for (action, reason) in [
        ("{{ range .secret.token }}{{ end }}", "range needs a list"),
        ("{{ .secret.token.x }}", "cannot read a field"),
        ("{{ lt .secret.token 1 }}", "error calling lt: values of these types cannot be compared"),
        ("{{ upper .missing }}", "error calling upper: expected a string, but the value is missing"),
        ("{{ fail .secret.token }}", "fail was called"),
        ("{{ fail `no CA` }}", "no CA"),
        ("{{ now }}", "function now not defined"),
        ("{{ set .secret `a` 1 }}", "set and unset cannot change a field"),
        ("{{ if 1 }}\n\n", "this block has no {{ end }}"),
    ] {
        assert_refused(&["{{ `\n` }}{{/*\n*/}}\n", action].concat(), &format!("line 4: {reason}"));
    }
}

#[test]
fn random_function_calls_and_malformed_templates_do_not_panic() -> Result<()> {
    let mut random = Random::new(soak::seed()?);
    let (names, texts) = (Vec::from_iter(function_names()), Vec::from_iter(corpus().map(|(text, _)| text)));
    let values = "0 1 5 -1 9223372036854775807 -9223372036854775808 1e308 `` `ééééé_é` `%[1]*.*U` `(` .markup .secret.token .secret .tags .no";
    let pieces = r#"{{ }} - ( ) | " ` ' \ \x \u é $ . , := = /* */ 0x else end range nil"#;
    let (values, pieces) =
        (Vec::from_iter(values.split(' ')), Vec::from_iter(pieces.split(' ').chain([" ", "\n", ""])));
    let (rounds, mut rendered) = (soak::rounds(1_000, 20_000), 0);
    for _ in 0..rounds {
        let arguments = Vec::from_iter((0..random.range(0..4)).map(|_| *random.pick(&values)));
        let call = format!("{{{{ {} {} }}}}", random.pick(&names), arguments.join(" "));
        let mut damaged = Vec::from_iter(random.pick(&texts).split_inclusive(|_| true));
        for _ in 0..random.range(1..4) {
            let index = random.range(0..damaged.len());
            damaged[index] = *random.pick(&pieces);
        }
        rendered += [call, damaged.concat()].iter().filter(|text| render(text).is_ok()).count();
    }
    assert!(rendered > rounds / 10, "only {rendered} templates were valid");
    Ok(())
}
