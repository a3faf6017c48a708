//! Warms up a server. Measurement starts only after two consecutive rounds have similar throughput.

/// The largest difference between the two rates, as a fraction of the higher one.
const TOLERANCE: f64 = 0.1;
/// A server that is not steady after this many rounds is measured all the same, and marked in the table.
const MOST_ROUNDS: usize = 30;

/// Runs rounds until two in a row agree. A round returns its rate. Returns whether the rate became steady.
pub(crate) async fn warm_up(mut round: impl AsyncFnMut() -> anyhow::Result<f64>) -> anyhow::Result<bool> {
    let mut rates = Vec::new();
    while rates.len() < MOST_ROUNDS {
        rates.push(round().await?);
        if let [.., previous, last] = rates[..]
            && (previous - last).abs() <= TOLERANCE * previous.max(last)
        {
            return Ok(true);
        }
    }
    Ok(false)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A server that still gets faster is not measured, and one that never settles is reported as unsteady.
    #[tokio::test]
    async fn the_warm_up_ends_when_two_rounds_agree() {
        let mut rising = [36.0, 61.0, 80.0, 88.0, 90.0].into_iter();
        assert!(warm_up(async || Ok(rising.next().unwrap())).await.unwrap());
        assert_eq!(rising.next(), Some(90.0));

        let mut swinging = [50.0, 100.0].into_iter().cycle();
        assert!(!warm_up(async || Ok(swinging.next().unwrap())).await.unwrap());
    }
}
