//! The protobuf field table, which `tools/kubernetes-schema` generates. It is loaded for the first protobuf value.

use std::sync::LazyLock;

use foldhash::HashMap;

pub(crate) static SCHEMA: LazyLock<Schema> = LazyLock::new(|| Schema::parse(include_str!("fields.txt")));

/// The position of a message in the [`Schema`].
pub(crate) type MessageId = usize;

pub(crate) struct Schema {
    messages: Vec<Vec<Field>>,
    /// Messages by `apiVersion` and kind.
    kinds: HashMap<(&'static str, &'static str), MessageId>,
    /// The message `ObjectMeta`.
    pub(crate) metadata: MessageId,
}

pub(crate) struct Field {
    pub(crate) number: u32,
    /// The JSON name; `None` for an inline field.
    pub(crate) name: Option<&'static str>,
    pub(crate) shape: Shape,
    pub(crate) value: Type,
    pub(crate) omit_empty: bool,
    pub(crate) omit_zero: bool,
    /// Whether this field is missing from the message in some Kubernetes releases.
    pub(crate) release_specific: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Shape {
    Plain,
    Pointer,
    List,
    Map,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Type {
    Bool,
    Int32,
    Int64,
    String,
    Bytes,
    /// A list of strings in a message of its own.
    Strings,
    Time,
    MicroTime,
    Duration,
    Quantity,
    IntOrString,
    /// `RawExtension` or `FieldsV1`.
    Raw,
    Message(MessageId),
}

impl Schema {
    pub(crate) fn kind(&self, api_version: &str, kind: &str) -> Option<MessageId> {
        self.kinds.get(&(api_version, kind)).copied()
    }

    /// The `apiVersion` and the name of every kind.
    pub(crate) fn kinds(&self) -> impl Iterator<Item = (&'static str, &'static str)> {
        self.kinds.keys().copied()
    }

    /// The fields of a message in the order of its JSON.
    pub(crate) fn fields(&self, message: MessageId) -> &[Field] {
        &self.messages[message]
    }

    fn parse(table: &'static str) -> Schema {
        let mut ids = HashMap::default();
        let mut kinds = HashMap::default();
        for (id, line) in table.lines().filter(|line| !line.starts_with(['#', '\t'])).enumerate() {
            let (name, api_version) = line.split_once(' ').unwrap_or((line, ""));
            ids.insert(name, id);
            if let Some((_, kind)) = name.rsplit_once('.').filter(|_| !api_version.is_empty()) {
                kinds.insert((api_version, kind), id);
            }
        }
        let mut messages: Vec<Vec<Field>> = Vec::with_capacity(ids.len());
        for line in table.lines().filter(|line| !line.starts_with('#')) {
            match (line.starts_with('\t'), messages.last_mut()) {
                (true, Some(fields)) => fields.push(Field::parse(line, &ids).expect("the field table is generated")),
                _ => messages.push(Vec::new()),
            }
        }
        Schema { messages, kinds, metadata: ids["meta/v1.ObjectMeta"] }
    }
}

impl Field {
    fn parse(line: &'static str, ids: &HashMap<&str, MessageId>) -> Option<Field> {
        let mut words = line.split_ascii_whitespace();
        let number = words.next()?;
        let name = words.next()?;
        let value = words.next()?;
        let options = words.next().unwrap_or("");
        let (shape, value) = [("*", Shape::Pointer), ("[]", Shape::List), ("{}", Shape::Map), ("", Shape::Plain)]
            .into_iter()
            .find_map(|(prefix, shape)| Some((shape, value.strip_prefix(prefix)?)))?;
        let value = match value {
            "bool" => Type::Bool,
            "int32" => Type::Int32,
            "int64" => Type::Int64,
            "string" => Type::String,
            "bytes" => Type::Bytes,
            "strings" => Type::Strings,
            "Time" => Type::Time,
            "MicroTime" => Type::MicroTime,
            "Duration" => Type::Duration,
            "Quantity" => Type::Quantity,
            "IntOrString" => Type::IntOrString,
            "RawExtension" | "FieldsV1" => Type::Raw,
            message => Type::Message(*ids.get(message)?),
        };
        Some(Field {
            number: number.parse().ok()?,
            name: Some(name).filter(|name| *name != "-"),
            shape,
            value,
            omit_empty: options.contains('e'),
            omit_zero: options.contains('z'),
            release_specific: options.contains('?'),
        })
    }
}

impl Type {
    /// Whether Go has the type as a struct, which `omitempty` never omits.
    pub(crate) fn is_struct(self) -> bool {
        !matches!(self, Type::Bool | Type::Int32 | Type::Int64 | Type::String | Type::Bytes | Type::Strings)
    }
}
