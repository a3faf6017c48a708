//! The text that `serve` prints when the node is ready.

use std::path::Path;

use tidegate_cluster::KafkaAddress;

const CURL: &str = "curl -H \"Authorization: Bearer $TIDEGATE_TOKEN\"";

/// Returns three example `curl` commands, which create a topic, write a record and read it. They can be run repeatedly.
fn curl_lines(base_url: &str) -> [String; 3] {
    [
        format!("curl -X PUT {base_url}/v1/topics/hello -d '{{\"partitions\":1}}'"),
        format!(
            "curl {base_url}/v1/topics/hello/records -d '{{\"records\":[{{\"key\":\"k1\",\"value\":{{\"hello\":\"world\"}}}}]}}'"
        ),
        format!("curl '{base_url}/v1/topics/hello/partitions/0/records?offset=0'"),
    ]
}

/// What the startup banner tells the user about credentials.
#[derive(Debug, Clone, Copy)]
pub enum Credentials<'k> {
    /// The node does not require credentials.
    None,
    /// The node requires credentials, and the administrator's key already existed.
    Existing,
    /// The administrator's key was just generated, and is shown because the output is a terminal.
    New(&'k str),
    /// The administrator's key was just generated, but is not shown because the output may end up in a log.
    NewInFile,
}

/// Returns the banner that `tidegate serve` prints when the node is ready.
pub fn text(
    version: &str,
    data_dir: &Path,
    base_url: &str,
    kafka: Option<&KafkaAddress>,
    credentials: Credentials<'_>,
) -> String {
    let (note, curl) = match credentials {
        Credentials::None => (String::new(), "curl"),
        Credentials::Existing => {
            ("Requests need a token in TIDEGATE_TOKEN; `tidegate login` stores one for the CLI.\n\n".to_owned(), CURL)
        }
        Credentials::NewInFile => {
            let file = crate::first_key::path(data_dir);
            (format!("The API key of the user admin is in {}. Put it into TIDEGATE_TOKEN.\n\n", file.display()), CURL)
        }
        Credentials::New(key) => {
            let file = crate::first_key::path(data_dir);
            (
                format!(
                    "The API key of the user admin is shown once, and kept in {}:\n  export TIDEGATE_TOKEN={key}\n\n",
                    file.display()
                ),
                CURL,
            )
        }
    };
    let [create, produce, fetch] = curl_lines(base_url).map(|line| line.replacen("curl", curl, 1));
    let data_dir = data_dir.display();
    let kafka = kafka.map(|address| format!("  kafka    {address}\n")).unwrap_or_default();
    format!(
        "tidegate {version} is ready\n  address  {base_url}\n{kafka}  data     {data_dir}\n  console  {base_url}/console/\n  docs     {base_url}/docs\n\n\
         {note}Create a topic, write a record, read it back:\n  {create}\n  {produce}\n  {fetch}\n\nCtrl-C stops the node. Acknowledged records are kept.\n"
    )
}
