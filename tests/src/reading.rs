//! Readers of the topic `t` that summarize what they received as short strings: each value, and each gap as `REASON
//! PARTITION: FROM to TO`.

use anyhow::{Context, ensure};
use serde_json::{Value, json};

use crate::guarded::Caller;

/// What a stream has sent up to `caught_up`.
#[derive(Debug, Default)]
pub struct Streamed {
    pub events: Vec<String>,
    /// The cursor of each frame.
    pub cursors: Vec<String>,
}

impl Streamed {
    /// The query that continues the stream.
    pub fn end(&self) -> String {
        format!("cursor={}", self.cursors.last().map_or("", String::as_str))
    }
}

/// The events of a frame or of a member's response.
pub fn events(response: &Value) -> Vec<String> {
    let text = |value: &Value| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
    let gap = |it: &Value, from: &str, to: &str| {
        format!("{} {}: {} to {}", text(&it["reason"]), it["partition"], it[from], it[to])
    };
    if response["op"] == "gap" {
        return vec![gap(response, "from", "to")];
    }

    let list = |field: &str| response[field].as_array().into_iter().flatten();
    let gaps = list("skipped").map(|skipped| gap(skipped, "from_offset", "to_offset"));
    gaps.chain(list("records").map(|record| text(&record["value"]))).collect()
}

impl Caller {
    /// Writes each of the words as one batch of a partition, with the word as its key.
    pub fn write(&self, partition: u32, words: &str) -> anyhow::Result<()> {
        let record = |word| json!({"records": [{"partition": partition, "key": word, "value": word}]});
        words.split(' ').try_for_each(|word| self.must("POST", "/v1/topics/t/records", &record(word)).map(drop))
    }

    /// Reads a stream up to `caught_up`.
    pub fn stream(&self, query: &str) -> anyhow::Result<Streamed> {
        let response =
            self.call("GET", &format!("/v1/topics/t/stream?format=ndjson&follow=false&{query}"), &Value::Null)?;
        ensure!(response.status == 200, "{}", response.text());

        let mut streamed = Streamed::default();
        for line in response.text().lines() {
            let frame: Value = serde_json::from_str(line)?;
            ensure!(frame["op"] != "error", "{frame}");
            streamed.events.extend(events(&frame));
            streamed.cursors.extend(frame["cursor"].as_str().map(str::to_owned));
        }
        Ok(streamed)
    }

    /// Joins a group with the default start, reads and commits until a poll has no news, and leaves.
    pub fn consume(&self, group: &str) -> anyhow::Result<Vec<String>> {
        let member = format!("/v1/groups/{group}/members/m");
        let mut response = self.must("PUT", &member, &json!({"topics": ["t"]}))?;
        let mut all = events(&response);
        loop {
            let cursor = response["cursor"].take();
            response = self.must("POST", &format!("{member}/poll"), &json!({"cursor": cursor, "max_wait_ms": 0}))?;
            all.extend(events(&response));
            if response["cursor"] == cursor {
                self.must(
                    "DELETE",
                    &format!("{member}?cursor={}", cursor.as_str().context("no cursor")?),
                    &Value::Null,
                )?;
                return Ok(all);
            }
        }
    }
}
