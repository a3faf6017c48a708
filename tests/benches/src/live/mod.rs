//! `make bench WHAT=fan-out`: measures live streams. The arguments choose the parts `fanout` and `paced`.

mod fanout;
mod servers;

#[tokio::main]
pub(crate) async fn run(given: Vec<String>) -> anyhow::Result<()> {
    let all = ["fanout", "paced"].map(str::to_owned);
    for part in if given.is_empty() { all.to_vec() } else { given } {
        match part.as_str() {
            "fanout" => fanout::compare(None).await?,
            "paced" => fanout::compare(Some(1_000)).await?,
            "plain-server" => servers::serve_plain().await?,
            other => anyhow::bail!("'{other}' is none of {all:?}"),
        }
    }
    Ok(())
}
