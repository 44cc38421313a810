//! Reads the binary encoding in one pass. The [`Payload`] limits the depth.

use columns::{DAY_NS, Logical, Payload};
use registry::wire::SchemaId;

use super::{Avro, Branch, DURATION_FIELDS, Field, Id, Kind, Meaning, Node};

/// Nulls and empty records need no input. These numbers limit the JSON of their names and elements, in bytes.
const OUTPUT_BASE: usize = 256 << 10;
const OUTPUT_PER_BYTE: usize = 512;
const ELEMENT_BYTES: usize = 8;

const TOO_SHORT: &str = "the Avro data ends before its schema does";
const BAD_NUMBER: &str = "the Avro data has a number or a length that is out of range";

type Decoded<T = ()> = Result<T, &'static str>;

struct Input<'a> {
    nodes: &'a [Node],
    rest: &'a [u8],
    output_left: usize,
}

pub fn value(schema: &Avro, bytes: &[u8], out: &mut Payload) -> Decoded {
    let mut input = Input::new(schema, bytes);
    let root = &schema.nodes[schema.root];
    // Confluent's serializers omit the length if the whole schema is `bytes`, also with a logical type.
    if let Kind::Bytes = root.kind {
        return binary(bytes, root.meaning, out);
    }
    input.value(schema.root, out)?;
    if input.rest.is_empty() { Ok(()) } else { Err("the Avro data continues after the end of its schema") }
}

/// Writes a value of any type in the schema.
pub fn part(schema: &Avro, id: Id, bytes: &[u8], out: &mut Payload) -> Decoded {
    Input::new(schema, bytes).value(id, out)
}

/// Returns the type of a whole value. A topic with several types of events has a union.
pub fn root(schema: &Avro, bytes: &[u8]) -> Decoded<Branch> {
    match &schema.nodes[schema.root].kind {
        Kind::Union(branches) => Input::new(schema, bytes).choice(branches).copied(),
        _ => Ok(Branch::plain(schema.root)),
    }
}

impl<'a> Input<'a> {
    fn new(schema: &'a Avro, rest: &'a [u8]) -> Input<'a> {
        Input { nodes: &schema.nodes, rest, output_left: OUTPUT_BASE + OUTPUT_PER_BYTE * rest.len() }
    }

    #[inline(always)]
    fn long(&mut self) -> Decoded<i64> {
        let mut zigzag = 0_u64;
        let mut shift = 0;
        while let [byte, rest @ ..] = self.rest {
            if shift == 63 && *byte > 1 {
                return Err(BAD_NUMBER);
            }
            self.rest = rest;
            zigzag |= u64::from(byte & 0x7f) << shift;
            shift += 7;
            if *byte < 0x80 {
                return Ok((zigzag >> 1).cast_signed() ^ -(zigzag & 1).cast_signed());
            }
        }
        Err(TOO_SHORT)
    }

    #[inline(always)]
    fn number<T: TryFrom<i64>>(&mut self) -> Decoded<T> {
        self.long()?.try_into().map_err(|_| BAD_NUMBER)
    }

    #[inline]
    fn take(&mut self, length: usize) -> Decoded<&'a [u8]> {
        self.rest.split_off(..length).ok_or(TOO_SHORT)
    }

    #[inline]
    fn array<const N: usize>(&mut self) -> Decoded<[u8; N]> {
        self.take(N)?.try_into().map_err(|_| TOO_SHORT)
    }

    #[inline]
    fn bytes(&mut self) -> Decoded<&'a [u8]> {
        self.number().and_then(|length| self.take(length))
    }

    #[inline]
    fn string(&mut self) -> Decoded<&'a str> {
        str::from_utf8(self.bytes()?).map_err(|_| "the Avro data has a string that is not UTF-8")
    }

    #[inline]
    fn choice<'c, T>(&mut self, choices: &'c [T]) -> Decoded<&'c T> {
        choices.get(self.number::<usize>()?).ok_or("the Avro data has a symbol or a branch that its schema lacks")
    }

    #[inline]
    fn spend(&mut self, bytes: usize) -> Decoded {
        self.output_left =
            self.output_left.checked_sub(bytes).ok_or("the Avro data expands to more than 512 times its size")?;
        Ok(())
    }

    fn value(&mut self, id: Id, out: &mut Payload) -> Decoded {
        let nodes = self.nodes;
        let mut node = &self.nodes[id];
        // Most fields are optional, so a second call would be costly. A branch is never a union.
        if let Kind::Union(branches) = &node.kind {
            match *self.choice(branches)? {
                Branch { id, is_named: false, .. } => node = &nodes[id],
                Branch { id, is_labeled: false, .. } => return self.record(&nodes[id], true, out),
                branch => return labeled(nodes, branch, out, |id, out| self.value(id, out)),
            }
        }

        match &node.kind {
            Kind::Null | Kind::Undefined | Kind::Union(_) => out.null(),
            Kind::Boolean => out.boolean(*[false, true].get(usize::from(self.take(1)?[0])).ok_or(BAD_NUMBER)?),
            Kind::Int => integer(self.number::<i32>()?.into(), node.meaning, out),
            Kind::Long => integer(self.long()?, node.meaning, out),
            Kind::Float => out.float(f32::from_le_bytes(self.array()?)),
            Kind::Double => out.double(f64::from_le_bytes(self.array()?)),
            Kind::Bytes => binary(self.bytes()?, node.meaning, out)?,
            Kind::Fixed(size) => binary(self.take(*size)?, node.meaning, out)?,
            Kind::String => match node.meaning {
                Meaning::Logical(Logical::Time(kind, _)) => out.time_text(kind, self.string()?),
                _ => out.string(self.string()?),
            },
            Kind::Enum(symbols) => out.string(self.choice::<String>(symbols)?),
            Kind::Array(items) => {
                out.begin_array()?;
                self.blocks(*items, false, out)?;
            }
            Kind::Map(values) => {
                out.begin_map()?;
                self.blocks(*values, true, out)?;
            }
            Kind::Record { fields, .. } if matches!(node.meaning, Meaning::Plain) => {
                self.record(node, fields.is_empty(), out)?
            }
            Kind::Record { .. } => {
                let scale = self.number()?;
                out.variable_decimal(self.bytes()?, scale);
            }
        }
        Ok(())
    }

    fn record(&mut self, node: &Node, is_named: bool, out: &mut Payload) -> Decoded {
        out.begin_struct()?;
        if is_named {
            self.spend(node.name.len())?;
            out.type_name(&node.name);
        }
        for Field { name, prepared, id, .. } in node.fields() {
            self.spend(name.len() + ELEMENT_BYTES)?;
            self.value(*id, out.prepared_name(prepared))?;
        }
        out.end();
        Ok(())
    }

    fn blocks(&mut self, id: Id, has_names: bool, out: &mut Payload) -> Decoded {
        while let count @ (..=-1 | 1..) = self.long()? {
            // The size of the block follows a negative count.
            if count < 0 {
                self.long()?;
            }
            for _ in 0..count.unsigned_abs() {
                self.spend(ELEMENT_BYTES)?;
                out.check()?;
                if has_names {
                    out.name(self.string()?);
                }
                self.value(id, out)?;
            }
        }
        out.end();
        Ok(())
    }
}

#[inline]
fn labeled(
    nodes: &[Node],
    branch: Branch,
    out: &mut Payload,
    write: impl FnOnce(Id, &mut Payload) -> Decoded,
) -> Decoded {
    if !branch.is_labeled {
        return write(branch.id, out);
    }
    out.begin_struct()?;
    out.type_name(&nodes[branch.id].name);
    write(branch.id, out.name(&nodes[branch.id].name))?;
    out.end();
    Ok(())
}

#[inline(always)]
fn integer(value: i64, meaning: Meaning, out: &mut Payload) {
    match meaning {
        Meaning::Logical(Logical::Time(kind, Some(unit_ns))) => out.time(kind, value, unit_ns),
        Meaning::Logical(Logical::TimeOfDay(unit_ns)) => out.time_of_day(value, unit_ns),
        _ => out.long(value),
    }
}

fn binary(bytes: &[u8], meaning: Meaning, out: &mut Payload) -> Decoded {
    let mut input = Input { nodes: &[], rest: bytes, output_left: 0 };
    match meaning {
        Meaning::Decimal { scale, .. } => out.decimal(bytes, scale),
        Meaning::BigDecimal => out.variable_decimal(input.bytes()?, input.number()?),
        Meaning::Uuid => out.string(&SchemaId::Guid(input.array()?).to_string()),
        Meaning::Duration => {
            out.begin_struct()?;
            for name in DURATION_FIELDS {
                out.name(name).long(u32::from_le_bytes(input.array()?).into());
            }
            out.end();
        }
        Meaning::Plain | Meaning::Logical(_) => out.bytes(bytes),
    }
    Ok(())
}

pub fn example(schema: &Avro, bytes: &[u8], out: &mut Payload) -> Decoded {
    let mut example = Example { nodes: &schema.nodes, open: Vec::new() };
    labeled(&schema.nodes, root(schema, bytes)?, out, |id, out| example.value(id, false, out))
}

struct Example<'a> {
    nodes: &'a [Node],
    /// The types around the current value. A recursive type gets its deeper columns from the values.
    open: Vec<Id>,
}

impl Example<'_> {
    fn value(&mut self, id: Id, is_named: bool, out: &mut Payload) -> Decoded {
        let node = &self.nodes[id];
        self.open.push(id);
        match (&node.kind, node.meaning) {
            (_, Meaning::Logical(Logical::Time(kind, _))) => out.time(kind, 0, DAY_NS),
            (Kind::Bytes | Kind::Fixed(_), meaning) => binary(&[0; 16], meaning, out)?,
            (Kind::Enum(_), _) => out.string(""),
            (Kind::Array(items), _) => {
                out.begin_array()?;
                self.each(None, *items, out)?;
                out.end();
            }
            (Kind::Map(values), _) => {
                out.begin_map()?;
                self.each(Some(""), *values, out)?;
                out.end();
            }
            (Kind::Record { fields, .. }, Meaning::Plain) => {
                out.begin_struct()?;
                if is_named || fields.is_empty() {
                    out.type_name(&node.name);
                }
                for field in fields {
                    self.each(Some(&field.name), field.id, out)?;
                }
                out.end();
            }
            _ => Input { nodes: self.nodes, rest: &[0; 8], output_left: 0 }.value(id, out)?,
        }
        self.open.pop();
        Ok(())
    }

    /// Writes a member or an element for each branch, so that the column holds all of them from the start.
    fn each(&mut self, name: Option<&str>, id: Id, out: &mut Payload) -> Decoded {
        let nodes = self.nodes;
        let only = [Branch::plain(id)];

        let branches = if let Kind::Union(branches) = &nodes[id].kind { &branches[..] } else { &only };
        for branch in branches {
            if out.is_example_full() {
                break;
            }
            if branch.id != id && matches!(nodes[branch.id].kind, Kind::Null) {
                continue;
            }
            let out = if let Some(name) = name { out.name(name) } else { &mut *out };
            if self.open.contains(&branch.id) {
                out.null();
            } else {
                labeled(nodes, *branch, out, |id, out| self.value(id, branch.is_named && !branch.is_labeled, out))?;
            }
        }
        Ok(())
    }
}
