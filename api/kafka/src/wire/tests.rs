use bytes::{BufMut as _, Bytes};
use fastrand::Rng;
use kafka_protocol::messages::ApiKey;

use super::apis::{APIS, Api};
use super::decoders::unread_bytes;
use super::layout::{ELEMENTS_MAX, Field, Kind};
use super::request::Request;

/// Writes a valid request with random contents.
struct Writer {
    frame: Vec<u8>,
    random: Rng,
    version: i16,
    is_flexible: bool,
}

impl Writer {
    fn frame(api: &Api, version: i16, seed: u64) -> Bytes {
        let is_flexible = api.key.request_header_version(version) >= 2;
        let mut writer = Self { frame: header(api.key, version), random: Rng::with_seed(seed), version, is_flexible };
        writer.row(&[]);
        writer.row(api.fields);
        writer.frame.into()
    }

    fn row(&mut self, fields: &[Field]) {
        let fields = Vec::from_iter(fields.iter().filter(|field| field.is_in(self.version)));
        fields.iter().filter(|field| field.tag.is_none()).for_each(|field| self.value(field.kind));
        if !self.is_flexible {
            return;
        }

        let known = fields.iter().filter_map(|field| Some((field.tag?, field.kind)));
        let tagged = Vec::from_iter(known.chain([(100, Kind::Fixed(3))]));
        self.frame.push(tagged.len().try_into().unwrap());
        for (tag, kind) in tagged {
            self.frame.push(tag.try_into().unwrap());
            let start = self.frame.len();
            self.value(kind);
            self.frame.insert(start, (self.frame.len() - start).try_into().unwrap());
        }
    }

    fn value(&mut self, kind: Kind) {
        let (length_bytes, element) = match kind {
            Kind::Fixed(bytes) => return self.frame.extend((0..bytes).map(|_| self.random.u8(0..2))),
            Kind::Row(fields) => return self.row(fields),
            Kind::Optional(_) if self.random.bool() => return self.frame.put_i8(-1),
            Kind::Optional(fields) => {
                self.frame.push(1);
                return self.row(fields);
            }
            Kind::Text => (2, Kind::Fixed(1)),
            Kind::Bytes => (4, Kind::Fixed(1)),
            Kind::List(of) => (4, of.kind),
            Kind::Rows(fields) => (4, Kind::Row(fields)),
        };
        let length = self.random.u8(0..4);
        if self.is_flexible {
            self.frame.push(length + 1);
        } else {
            self.frame.put_uint(length.into(), length_bytes);
        }
        (0..length).for_each(|_| self.value(element));
    }
}

fn header(key: ApiKey, version: i16) -> Vec<u8> {
    [key as i16, version, 0, 7, -1].map(i16::to_be_bytes).concat()
}

fn all_versions() -> impl Iterator<Item = (&'static Api, i16)> {
    APIS.iter().flat_map(|api| api.versions.clone().map(move |version| (api, version)))
}

#[test]
fn the_table_and_the_decoders_agree() {
    for (api, version) in all_versions() {
        for seed in 0..20 {
            let frame = Writer::frame(api, version, seed);
            let request = Request::of(&frame).unwrap();
            assert!(frame.ends_with(&request.body));
            assert_eq!(unread_bytes(&request), Some(0), "{:?} v{version}, seed {seed}", api.key);
        }
    }
}

#[test]
fn a_frame_that_is_cut_short_is_refused() {
    for (api, version) in all_versions() {
        let frame = Writer::frame(api, version, 1);
        let name = format!("version {version} of request {:?} is malformed", api.key);
        for length in 0..frame.len() {
            let error = Request::of(&frame.slice(..length)).unwrap_err().to_string();
            assert_eq!(error.starts_with(&name), length >= 4, "{name}, {length} bytes: {error}");
        }
    }
}

#[test]
fn a_changed_frame_is_refused_or_read_alike() {
    let mut random = Rng::with_seed(38);
    for (api, version) in all_versions() {
        for seed in 0..200 {
            let mut frame = Writer::frame(api, version, seed).to_vec();
            let place = random.usize(4..frame.len());
            frame[place] = random.u8(0..8);

            let unread = Request::of(&frame.into()).ok().and_then(|request| unread_bytes(&request));
            assert_eq!(unread.unwrap_or(0), 0, "{:?} v{version}, seed {seed}", api.key);
        }
    }
}

#[test]
fn the_elements_of_a_request_are_limited() {
    for groups in [ELEMENTS_MAX, ELEMENTS_MAX + 1] {
        let mut frame = header(ApiKey::DescribeGroups, 0);
        frame.put_u32(groups.try_into().unwrap());
        frame.put_bytes(0, 2 * groups);
        assert_eq!(Request::of(&frame.into()).is_ok(), groups == ELEMENTS_MAX);
    }
}
