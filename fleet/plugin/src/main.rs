//! The program `kubectl-clusternet`.

fn main() -> std::process::ExitCode {
    kubectl_clusternet::run()
}
