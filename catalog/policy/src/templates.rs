//! Validates a policy's templates, and renders them outside the async threads.

use std::sync::Arc;

use etcd_sync_catalog_template::Template;
use serde_json::Value;
use tokio::sync::Semaphore;

use crate::api::PolicySpec;
use crate::output::OutputError;
use crate::status::Problem;

const REFERENCES_MAX: usize = 32;

/// Limits the memory of all renderings. A policy takes one permit at a time, and policies take turns.
static RENDERERS: Semaphore = Semaphore::const_new(4);

/// The parsed templates of a policy.
pub struct Templates {
    pub selector: Option<Field>,
    pub name: Field,
    /// The namespace and the name of each reference.
    pub references: Vec<(Field, Field)>,
    pub creation_condition: Field,
    pub cluster: Field,
}

/// One template, with its place in the spec.
pub struct Field {
    path: String,
    template: Arc<Template>,
}

impl Templates {
    /// Parses all templates.
    pub async fn parse(spec: &PolicySpec) -> Result<Templates, Problem> {
        if spec.references.len() > REFERENCES_MAX {
            let count = spec.references.len();
            return Err(invalid(format!("spec.references: {count} references exceed the limit of {REFERENCES_MAX}")));
        }
        let mut references = Vec::new();
        for (index, reference) in spec.references.iter().enumerate() {
            references.push((
                Field::parse(&format!("references[{index}].namespaceTemplate"), &reference.namespace_template).await?,
                Field::required(&format!("references[{index}].nameTemplate"), &reference.name_template).await?,
            ));
        }
        Ok(Templates {
            selector: match spec.source.selector_template.as_str() {
                "" => None,
                text => Some(Field::parse("source.selectorTemplate", text).await?),
            },
            name: Field::required("nameTemplate", &spec.name_template).await?,
            references,
            creation_condition: Field::required("creationCondition", &spec.creation_condition).await?,
            cluster: Field::required("template", &spec.template).await?,
        })
    }
}

impl Field {
    /// Renders the template, and passes its output to `read`, which may block.
    pub async fn render<T: Send + 'static>(
        &self,
        data: &Arc<Value>,
        read: fn(&str) -> Result<T, OutputError>,
    ) -> Result<T, Problem> {
        let template = self.template.clone();
        let data = data.clone();
        let problem = |reason, message: String| Problem::new(reason, format!("{}: {message}", self.path));
        match blocking(move || template.render(&data).map(|output| read(&output))).await? {
            Ok(result) => result.map_err(|error| problem("InvalidOutput", error.to_string())),
            Err(error) => {
                Err(Problem { is_transient: error.is_timeout(), ..problem("FailedRender", error.to_string()) })
            }
        }
    }

    /// Whether the template renders as `true`.
    pub async fn is_true(&self, data: &Arc<Value>) -> Result<bool, Problem> {
        self.render(data, |output| Ok(output.trim().eq_ignore_ascii_case("true"))).await
    }

    async fn required(path: &str, text: &str) -> Result<Field, Problem> {
        match text.trim() {
            "" => Err(invalid(format!("spec.{path} is empty. Set it"))),
            _ => Field::parse(path, text).await,
        }
    }

    async fn parse(path: &str, text: &str) -> Result<Field, Problem> {
        let path = format!("spec.{path}");
        let text = text.to_owned();
        match blocking(move || Template::parse(&text)).await? {
            Ok(template) => Ok(Field { path, template: Arc::new(template) }),
            Err(error) => Err(invalid(format!("{path}: {error}"))),
        }
    }
}

/// Creates a permanent `InvalidPolicy` problem.
pub fn invalid(message: String) -> Problem {
    Problem::new("InvalidPolicy", message)
}

async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<T, Problem> {
    let permit = RENDERERS.acquire().await;
    let task = tokio::task::spawn_blocking(move || {
        let _permit = permit;
        work()
    });
    task.await.map_err(|_| Problem::transient("FailedRender", "the rendering was cancelled"))
}
