//! Commands for transactions.

use std::time::Duration;

use tidegate_client::{Client, GroupOffset, NewRecord, Step, TransactionOptions};

use super::transcript::Scene;
use super::{Person, node};

/// Returns the names and the ids of the transcript's transactions.
async fn prepare(client: Client) -> Vec<(&'static str, String)> {
    let payment = Step::new().produce("payments", [NewRecord::text("paid")]);
    let unnamed = TransactionOptions { timeout: Some(Duration::from_secs(60)), name: None };
    let done = client.execute(&payment, &unnamed).await.unwrap();

    let name = Some(client.claim_transactional_id("importer").await.unwrap());
    let mut named = client.begin_transaction(&TransactionOptions { name, ..unnamed }).await.unwrap();
    let read = GroupOffset { topic: "orders".to_owned(), partition: 0, next_offset: 2, expected_next_offset: None };
    named.write(&Step::new().produce_at("orders", 0, 5, [NewRecord::text("order 5")])).await.unwrap();
    named.write(&Step::new().offsets("billing", &[read])).await.unwrap();

    let mut open = client.begin_transaction(&unnamed).await.unwrap();
    open.write(&payment).await.unwrap();
    vec![("DONE_ID", done.transaction_id), ("NAMED_ID", named.id().to_owned()), ("OPEN_ID", open.id().to_owned())]
}

/// Open transactions are listed, described and aborted. A committed one cannot be aborted.
#[test]
fn transcript() {
    let (_data, node) = node();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let names = runtime.block_on(prepare(Client::new(&node.url()).unwrap()));

    Scene { person: &Person::new(Some(node.url())), names, measures: false }.check("transactions.txt");
}
