//! A cut between the two sites looks like the end of the primary. Whether the workload clusters answer from here tells on which side
//! of it this site is.

use common_text::count;

/// What the workload clusters showed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Workloads {
    /// API servers that answered, whatever they said.
    pub answering: u64,
    /// Those that did not.
    pub silent: u64,
    /// Kubeconfigs that cannot be used.
    pub unusable: u64,
}

impl Workloads {
    /// What an operator must know of a cut before he agrees to a failover.
    pub fn text(&self) -> String {
        let Workloads { answering, silent, unusable } = *self;
        let clusters = count(answering + silent, "workload cluster");
        let cut =
            "A cut between the two sites looks like the end of the primary: go on only if users are not served there.";
        let mut text = match (answering, silent) {
            (0, 0) => cut.to_owned(),
            (0, _) => format!(
                "WARNING: none of {clusters} answers from here either: this site may be the one that is cut off. Go on only if you know \
                 from elsewhere that the primary serves no users."
            ),
            (1, _) => format!("{cut} 1 of {clusters} answers from here."),
            (_, _) => format!("{cut} {answering} of {clusters} answer from here."),
        };
        if answering > 0 && silent == 0 {
            text.pop();
            text += ": this site is probably not the one that is cut off.";
        }
        if unusable > 0 {
            text += &format!(" Not asked, because the kubeconfig cannot be used: {unusable}.");
        }
        text
    }
}

#[cfg(test)]
mod tests {
    use common_text::wrap;

    use super::*;

    #[test]
    fn workload_clusters_tell_which_site_is_cut_off() {
        for (answering, silent, unusable, said) in [
            (0, 0, 0, "go on only if users are not served there."),
            (2, 0, 0, "2 of 2 workload clusters answer from here: this site is probably not"),
            (1, 0, 0, "1 of 1 workload cluster answers from here: this site is probably not"),
            (1, 2, 0, "1 of 3 workload clusters answers from here."),
            (
                0,
                2,
                0,
                "WARNING: none of 2 workload clusters answers from here either: this site may be the one that is cut off.",
            ),
            (0, 0, 1, "served there. Not asked, because the kubeconfig cannot be used: 1."),
        ] {
            let text = Workloads { answering, silent, unusable }.text();
            assert!(text.contains(said), "no {said:?} in {text}");
            assert_eq!(text.contains("WARNING"), answering == 0 && silent > 0, "{text}");
            assert!(wrap(&text, "", "").lines().count() <= 3, "{text}");
        }
    }
}
