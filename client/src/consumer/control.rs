//! Control of a running consumer: positions, and seeking, pausing and stopping partitions.

use super::Consumer;
use crate::error::Error;
use crate::fetch::StartPosition;

impl Consumer {
    /// The partitions that are read, as topic and index.
    pub fn partitions(&self) -> impl Iterator<Item = (&str, u32)> {
        self.readers.iter().map(|reader| (reader.topic.as_ref(), reader.partition))
    }

    /// The offset behind the last returned record, where another consumer could continue.
    /// `None` if the partition is not read, or if its first offset is not known yet (for a moment after a
    /// [`Consumer::seek`], and for new partitions).
    pub fn position(&self, topic: &str, partition: u32) -> Option<u64> {
        self.reader(topic, partition).ok().and_then(|id| self.readers[id].position())
    }

    /// Continues a partition at another offset. This also restarts a partition that has stopped.
    ///
    /// # Errors
    /// [`Error::Input`] if the partition is not read.
    pub fn seek(&mut self, topic: &str, partition: u32, to: StartPosition) -> Result<(), Error> {
        let id = self.reader(topic, partition)?;
        self.readers[id].seek(to);
        self.ready.retain(|ready| *ready != id);
        Ok(())
    }

    /// Stops a partition: none of its records is fetched or returned until a [`Consumer::seek`].
    ///
    /// # Errors
    /// [`Error::Input`] if the partition is not read.
    pub fn finish(&mut self, topic: &str, partition: u32) -> Result<(), Error> {
        let id = self.reader(topic, partition)?;
        self.readers[id].stop_fetching();
        self.ready.retain(|ready| *ready != id);
        Ok(())
    }

    /// Pauses a partition: none of its records is returned until [`Consumer::resume`]. Buffered responses stay.
    ///
    /// # Errors
    /// [`Error::Input`] if the partition is not read.
    pub fn pause(&mut self, topic: &str, partition: u32) -> Result<(), Error> {
        let id = self.reader(topic, partition)?;
        self.readers[id].pause(true);
        self.ready.retain(|ready| *ready != id);
        Ok(())
    }

    /// Continues a paused partition.
    ///
    /// # Errors
    /// [`Error::Input`] if the partition is not read.
    pub fn resume(&mut self, topic: &str, partition: u32) -> Result<(), Error> {
        let id = self.reader(topic, partition)?;
        self.readers[id].pause(false);
        self.ready.retain(|ready| *ready != id);
        self.ready.extend(std::iter::repeat_n(id, self.readers[id].buffered()));
        Ok(())
    }
}
