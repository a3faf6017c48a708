//! A batch that the consumer returns. It was decompressed and validated, so reading its records cannot fail.

use std::ops::Range;
use std::sync::Arc;

use tidegate_types::batch::Records;
use tidegate_types::{BatchError, StoredBatch};

use crate::record::Record;

/// Records of one partition, in order. They come from one stored batch.
#[derive(Debug, Clone)]
pub struct ConsumedBatch {
    pub topic: Arc<str>,
    pub partition: u32,
    /// The partition's high watermark at the time of the fetch.
    pub high_watermark: u64,
    records: Records,
    offsets: Range<u64>,
    count: usize,
}

impl ConsumedBatch {
    /// Decompresses and validates a stored batch. Keeps the records within `offsets`; `None` if there are none.
    pub(crate) fn decode(
        topic: &Arc<str>,
        partition: u32,
        high_watermark: u64,
        stored: &StoredBatch,
        offsets: Range<u64>,
    ) -> Result<Option<Self>, BatchError> {
        stored.verify()?;
        if stored.header.is_control() || stored.header.last_offset().get() < offsets.start {
            return Ok(None);
        }
        let records = stored.records()?;
        let mut count = 0;
        let mut before = None;
        for record in &records {
            let offset = record?.offset.get();
            if before.is_some_and(|before| before >= offset) {
                return Err(BatchError::Header("offsets that do not increase"));
            }
            before = Some(offset);
            count += usize::from(offsets.contains(&offset));
        }
        let topic = Arc::clone(topic);
        let is_empty = count == 0;
        Ok((!is_empty).then_some(Self { topic, partition, high_watermark, records, offsets, count }))
    }

    /// The number of records, at least one.
    pub const fn len(&self) -> usize {
        self.count
    }

    /// Whether the batch has no records. This is always false, because the consumer never returns an empty batch.
    pub const fn is_empty(&self) -> bool {
        self.count == 0
    }

    /// The size of the decompressed batch.
    pub(crate) fn decompressed_bytes(&self) -> usize {
        self.records.decompressed_bytes()
    }

    /// The records, borrowed from the batch.
    pub fn iter(&self) -> impl Iterator<Item = tidegate_types::Record<'_>> {
        // `decode` has validated all records.
        self.records.iter().map_while(Result::ok).filter(|record| self.offsets.contains(&record.offset.get()))
    }

    /// Returns owned copies of the batch's records.
    pub fn records(&self) -> Vec<Record> {
        self.iter().map(|record| Record::from_stored(self.partition, &record)).collect()
    }
}

#[cfg(test)]
mod tests {
    use tidegate_types::Codec;

    use super::*;
    use crate::record::{NewRecord, Value};

    fn stored(codec: Codec) -> StoredBatch {
        let records = [
            NewRecord::text("a").key("k").timestamp(5).header("h", "v"),
            NewRecord::new(Value::Tombstone).key("").timestamp(3),
            NewRecord::json(&serde_json::json!({"x": 1})).unwrap().timestamp(9),
            NewRecord::bytes(vec![0xff]).timestamp(9),
        ];
        StoredBatch::parse(&crate::batch::encode(&records, codec).unwrap()).unwrap()
    }

    /// Records come out as they were written, in order, and only within the requested offsets.
    #[test]
    fn records_come_out_as_they_went_in() {
        for codec in Codec::ALL {
            let decode = |offsets| ConsumedBatch::decode(&"t".into(), 2, 9, &stored(codec), offsets).unwrap();
            let all = decode(0..u64::MAX).unwrap().records();
            let shapes: Vec<_> = all
                .iter()
                .map(|r| (r.offset, r.timestamp, r.key.clone(), r.value.as_bytes().map(<[u8]>::to_vec)))
                .collect();
            let want = [
                (0, 5, Some("k".into()), Some(b"a".to_vec())),
                (1, 3, Some("".into()), None),
                (2, 9, None, Some(br#"{"x":1}"#.to_vec())),
                (3, 9, None, Some(vec![0xff])),
            ];
            assert_eq!(shapes, want, "{codec:?}");
            assert!(matches!(
                (&all[1].value, &all[2].value, &all[3].value),
                (Value::Tombstone, Value::Json(_), Value::Bytes(_))
            ));
            let some = decode(1..3).unwrap();
            assert_eq!((some.len(), some.iter().map(|r| r.offset.get()).collect::<Vec<_>>()), (2, vec![1, 2]));
            assert!(decode(4..9).is_none());
        }
    }

    /// A damaged batch is an error.
    #[test]
    fn damage_is_an_error() {
        let mut bytes = stored(Codec::None).bytes().to_vec();
        *bytes.last_mut().unwrap() ^= 1;
        let damaged = StoredBatch::parse(&bytes.into()).unwrap();
        assert!(matches!(ConsumedBatch::decode(&"t".into(), 0, 9, &damaged, 0..9), Err(BatchError::Crc { .. })));
    }
}
