//! Validates a request's structure without allocating. Only validated requests reach a decoder, so the decoder can
//! trust every length that it reads.

/// Maximum total number of array elements and tagged fields in one request.
pub(super) const ELEMENTS_MAX: usize = 200_000;
const CUT_SHORT: LayoutError = "a field is longer than the rest of the frame";

/// What is wrong with a request.
pub(super) type LayoutError = &'static str;

#[derive(Debug, Clone, Copy)]
pub(super) enum Kind {
    Fixed(usize),
    Text,
    Bytes,
    /// An array of plain values.
    List(&'static Field),
    /// A nested structure with the given fields.
    Row(&'static [Field]),
    /// A nullable structure: the byte 1 followed by the structure, or the byte -1 for null.
    Optional(&'static [Field]),
    /// An array of structures.
    Rows(&'static [Field]),
}

#[derive(Debug, Clone, Copy)]
pub(super) struct Field {
    pub(super) kind: Kind,
    pub(super) tag: Option<usize>,
    since: i16,
    until: i16,
}

pub(super) const I8: Field = field(Kind::Fixed(1));
pub(super) const I16: Field = field(Kind::Fixed(2));
pub(super) const I32: Field = field(Kind::Fixed(4));
pub(super) const I64: Field = field(Kind::Fixed(8));
pub(super) const UUID: Field = field(Kind::Fixed(16));
pub(super) const TEXT: Field = field(Kind::Text);
pub(super) const BYTES: Field = field(Kind::Bytes);

const fn field(kind: Kind) -> Field {
    Field { kind, tag: None, since: 0, until: i16::MAX }
}

pub(super) const fn list(of: &'static Field) -> Field {
    field(Kind::List(of))
}

pub(super) const fn row(fields: &'static [Field]) -> Field {
    field(Kind::Row(fields))
}

pub(super) const fn optional(fields: &'static [Field]) -> Field {
    field(Kind::Optional(fields))
}

pub(super) const fn rows(fields: &'static [Field]) -> Field {
    field(Kind::Rows(fields))
}

impl Field {
    pub(super) const fn since(self, since: i16) -> Self {
        Self { since, ..self }
    }

    pub(super) const fn until(self, until: i16) -> Self {
        Self { until, ..self }
    }

    pub(super) const fn tagged(self, tag: usize) -> Self {
        Self { tag: Some(tag), ..self }
    }

    pub(super) fn is_in(&self, version: i16) -> bool {
        (self.since..=self.until).contains(&version)
    }
}

/// A cursor that walks through a request frame to validate it.
#[derive(Debug, Default)]
pub(super) struct FrameCursor<'f> {
    pub(super) rest: &'f [u8],
    pub(super) version: i16,
    /// Whether lengths are varints, and structures end with tagged fields (KIP-482).
    pub(super) is_flexible: bool,
    pub(super) elements: usize,
}

impl<'f> FrameCursor<'f> {
    pub(super) fn fixed<const N: usize>(&mut self) -> Result<[u8; N], LayoutError> {
        self.take(N)?.try_into().map_err(|_| CUT_SHORT)
    }

    /// Reads a string. Null is returned as empty.
    pub(super) fn text(&mut self) -> Result<&'f [u8], LayoutError> {
        let length =
            if self.is_flexible { self.length()? } else { nullable(i16::from_be_bytes(self.fixed()?).into())? };
        i16::try_from(length).map_err(|_| "a string has more than 32,767 bytes")?;
        self.take(length)
    }

    pub(super) fn row(&mut self, fields: &[Field]) -> Result<(), LayoutError> {
        let version = self.version;
        let present = || fields.iter().filter(move |field| field.is_in(version));
        present().filter(|field| field.tag.is_none()).try_for_each(|field| self.value(field.kind))?;
        if !self.is_flexible {
            return Ok(());
        }

        let tags = self.varint()?;
        for _ in 0..self.count(tags)? {
            let tag = self.varint()?;
            let size = self.varint()?;
            let after = self.rest.len().checked_sub(size).ok_or(CUT_SHORT)?;
            self.value(present().find(|field| field.tag == Some(tag)).map_or(Kind::Fixed(size), |field| field.kind))?;
            if self.rest.len() != after {
                return Err("a tagged field's content does not match its size prefix");
            }
        }
        Ok(())
    }

    fn value(&mut self, kind: Kind) -> Result<(), LayoutError> {
        match kind {
            Kind::Fixed(bytes) => self.take(bytes).map(drop),
            Kind::Text => self.text().map(drop),
            Kind::Bytes => self.length().and_then(|length| self.take(length)).map(drop),
            Kind::List(of) => self.array(of.kind),
            Kind::Row(fields) => self.row(fields),
            Kind::Optional(fields) => match i8::from_be_bytes(self.fixed()?) {
                1 => self.row(fields),
                -1 => Ok(()),
                _ => Err("a nullable structure must start with the byte 1 (present) or -1 (null)"),
            },
            Kind::Rows(fields) => self.array(Kind::Row(fields)),
        }
    }

    fn array(&mut self, of: Kind) -> Result<(), LayoutError> {
        let length = self.length()?;
        (0..self.count(length)?).try_for_each(|_| self.value(of))
    }

    fn count(&mut self, elements: usize) -> Result<usize, LayoutError> {
        self.elements = self.elements.saturating_add(elements);
        if self.elements > ELEMENTS_MAX { Err("the request has more than 200,000 elements") } else { Ok(elements) }
    }

    fn length(&mut self) -> Result<usize, LayoutError> {
        if self.is_flexible {
            Ok(self.varint()?.saturating_sub(1))
        } else {
            nullable(i32::from_be_bytes(self.fixed()?))
        }
    }

    fn varint(&mut self) -> Result<usize, LayoutError> {
        let mut value = 0;
        for shift in [0, 7, 14, 21, 28] {
            let [byte] = self.fixed()?;
            if shift == 28 && byte > 0x0f {
                break;
            }
            value |= usize::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return Ok(value);
            }
        }
        Err("a varint has more than 32 bits")
    }

    fn take(&mut self, bytes: usize) -> Result<&'f [u8], LayoutError> {
        self.rest.split_off(..bytes).ok_or(CUT_SHORT)
    }
}

fn nullable(length: i32) -> Result<usize, LayoutError> {
    if length == -1 { Ok(0) } else { usize::try_from(length).map_err(|_| "a length is negative") }
}
