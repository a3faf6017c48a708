//! Members of a group come and go, over a bad network, while the node is killed. `make faults WHAT=churn` runs the same
//! with more members for longer.

use std::time::Duration;

use tidegate_tests::campaigns::churn::{self, ChurnConfig};
use tidegate_tests::proxy::Faults;

/// A partition has one owner at a time, no record is skipped, no committed offset is lost, and the group settles.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn groups_survive_churn() {
    let config = ChurnConfig {
        members: 8,
        partitions: 12,
        calm: Duration::from_secs(4),
        stormy: Duration::from_secs(4),
        faults: Faults::each(15),
        kill_every: Duration::from_millis(1_500),
        session_timeout: Duration::from_secs(2),
        long_pause: Duration::from_secs(4),
        patience: Duration::from_secs(60),
        seed: uuid::Uuid::new_v4().as_u64_pair().0 >> 1,
    };
    let account = churn::run(config).await.unwrap();
    println!("{account}");
    assert_eq!(account.outcome, Ok(()), "{account}");
    assert!(account.memberships > config.members && account.deaths.kills + account.deaths.stops > 0, "{account}");
}
