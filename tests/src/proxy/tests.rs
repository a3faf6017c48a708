//! Tests each of the proxy's faults against a simple server that records and numbers all requests.

use std::time::{Duration, Instant};

use tokio::net::TcpListener;

use super::*;
use tokio::io::AsyncWriteExt;
use wire::Side;

const LONG: Duration = Duration::from_secs(20);

/// The received requests in order: the number of the connection, and the body. `None` is a connection that ended within
/// a request.
type Received = Vec<(usize, Option<String>)>;

struct Node {
    address: SocketAddr,
    received: watch::Receiver<Received>,
    task: JoinHandle<()>,
}

impl Drop for Node {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Node {
    async fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let sender = watch::Sender::<Received>::default();
        let received = sender.subscribe();
        let task = tokio::spawn(async move {
            let mut connections = JoinSet::new();
            for number in 0.. {
                let (stream, _) = listener.accept().await.unwrap();
                connections.spawn(answer_all(Side::new(stream), number, sender.clone()));
            }
        });
        Self { address, received, task }
    }

    /// Waits until `count` requests were received.
    async fn received(&self, count: usize) -> Received {
        let mut received = self.received.clone();
        let received = tokio::time::timeout(LONG, received.wait_for(|received| received.len() >= count)).await;
        received.expect("nothing more is received").unwrap().clone()
    }

    async fn bodies(&self, count: usize) -> Vec<String> {
        self.received(count).await.into_iter().map(|(_, body)| body.expect("whole")).collect()
    }
}

async fn answer_all(mut side: Side, connection: usize, received: watch::Sender<Received>) {
    loop {
        let body = match side.message().await {
            Ok(Some(request)) => Some(body_of(&request.bytes)),
            Err(_) if side.is_within_message() => None,
            Ok(None) | Err(_) => return,
        };
        let is_whole = body.is_some();
        let mut count = 0;
        received.send_modify(|received| {
            received.push((connection, body));
            count = received.len();
        });
        let response = format!("HTTP/1.1 200 OK\r\ncontent-length: 10\r\n\r\n{count:010}");
        if !is_whole || side.stream.write_all(response.as_bytes()).await.is_err() {
            return;
        }
    }
}

fn body_of(message: &[u8]) -> String {
    let text = String::from_utf8(message.to_vec()).unwrap();
    text.split_once("\r\n\r\n").unwrap().1.to_owned()
}

/// A client that uses one connection as long as possible.
struct Client(Side);

impl Client {
    async fn new(proxy: &Proxy) -> Self {
        Self(Side::new(TcpStream::connect(proxy.address()).await.unwrap()))
    }

    /// Sends a request. Returns the response: the number of requests that the server has received.
    async fn ask(&mut self, body: &str) -> anyhow::Result<usize> {
        let request = format!("POST /x HTTP/1.1\r\ncontent-length: {}\r\n\r\n{body}", body.len());
        self.0.stream.write_all(request.as_bytes()).await?;
        let response = self.0.message().await?.context("no answer")?;
        Ok(body_of(&response.bytes).parse()?)
    }
}

async fn ask(proxy: &Proxy, body: &str) -> anyhow::Result<usize> {
    Client::new(proxy).await.ask(body).await
}

async fn start(faults: Faults) -> (Node, Proxy) {
    let node = Node::start().await;
    let proxy = Proxy::start(node.address, 5).await.unwrap();
    proxy.set_faults(faults);
    (node, proxy)
}

/// A dropped request does not reach the server. Of a cut one, it receives only a part.
#[tokio::test]
async fn requests_break() {
    let (node, proxy) = start(Faults { dropped: 1_000, ..Faults::default() }).await;
    assert!(ask(&proxy, "dropped").await.is_err());
    proxy.set_faults(Faults { cut_requests: 1_000, ..Faults::default() });
    assert!(ask(&proxy, "this is cut").await.is_err());
    assert_eq!(node.received(1).await, [(0, None)], "a part of the second");
    let counts = proxy.counts();
    assert_eq!(
        (counts.dropped, counts.cut_requests, counts.broken(), counts.requests, counts.answers),
        (1, 1, 2, 2, 0)
    );
}

/// If a response is lost or cut, the server has received the request.
#[tokio::test]
async fn responses_break() {
    let (node, proxy) = start(Faults { lost_answers: 1_000, ..Faults::default() }).await;
    assert!(ask(&proxy, "a").await.is_err());
    assert_eq!(node.bodies(1).await, ["a"]);
    proxy.set_faults(Faults { cut_answers: 1_000, ..Faults::default() });
    assert!(ask(&proxy, "b").await.is_err());
    assert_eq!(node.bodies(2).await, ["a", "b"]);
    assert_eq!((proxy.counts().lost_answers, proxy.counts().cut_answers, proxy.counts().answers), (1, 1, 0));
}

/// The server receives both copies of a duplicate on two connections. The client gets either response and can continue.
#[tokio::test]
async fn duplicates_are_received_twice() {
    const COUNT: usize = 40;
    let (node, proxy) = start(Faults { duplicated: 1_000, ..Faults::default() }).await;
    let mut asker = Client::new(&proxy).await;
    let mut answers = [0, 0];
    for number in 0..COUNT {
        let received = asker.ask(&format!("{number}")).await.unwrap();
        let both = node.received(2 * number + 2).await;
        let [first, second] = &both[2 * number..] else { panic!("{both:?}") };
        assert_ne!(first.0, second.0, "two connections");
        assert_eq!((&first.1, &second.1), (&Some(number.to_string()), &Some(number.to_string())));
        answers[received - 2 * number - 1] += 1;
    }
    assert!(answers[0] > 0 && answers[1] > 0, "the first's and the second's answers: {answers:?}");
    let counts = proxy.counts();
    assert_eq!((counts.duplicated, counts.answers, counts.connections), (COUNT as u64, COUNT as u64, 1));
}

/// A late copy is received after the response to the first one.
#[tokio::test]
async fn late_copies_are_received_after_the_response() {
    let late = Duration::from_millis(800);
    let (node, proxy) = start(Faults { late_copies: 1_000, late, ..Faults::default() }).await;
    let begun = Instant::now();
    assert_eq!(ask(&proxy, "a").await.unwrap(), 1);
    proxy.set_faults(Faults::default());
    assert_eq!(node.bodies(2).await, ["a", "a"]);
    assert!(begun.elapsed() >= late / 4, "{:?}", begun.elapsed());
    assert_eq!((proxy.counts().late_copies, proxy.counts().answers), (1, 1));
}

/// A late request is received after its connection broke and the client has tried again, also by a restarted node on
/// another port.
#[tokio::test]
async fn late_requests_are_received_after_the_retry() {
    let (node, proxy) = start(Faults { late_requests: 1_000, late: Duration::from_secs(2), ..Faults::default() }).await;
    let mut asker = Client::new(&proxy).await;
    assert!(asker.ask("late").await.is_err());
    proxy.set_faults(Faults::default());
    assert_eq!(ask(&proxy, "again").await.unwrap(), 1);
    proxy.unset_node();
    assert!(ask(&proxy, "to nobody").await.is_err());
    let other = Node::start().await;
    proxy.set_node(other.address);
    assert_eq!(other.bodies(1).await, ["late"]);
    assert_eq!(node.bodies(1).await, ["again"]);
    assert_eq!((proxy.counts().late_requests, proxy.counts().broken()), (1, 1));
}

/// A client that waits long enough gets a late response, and its connection continues. The server received the request
/// without delay.
#[tokio::test]
async fn late_responses_are_late() {
    let late = Duration::from_millis(300);
    let (node, proxy) = start(Faults { late_answers: 1_000, late, ..Faults::default() }).await;
    let mut asker = Client::new(&proxy).await;
    let begun = Instant::now();
    let impatient = tokio::time::timeout(late / 10, asker.ask("a")).await;
    assert!(impatient.is_err() || begun.elapsed() >= late, "nothing is received before its time");
    node.received(1).await;
    let begun = Instant::now();
    let mut asker = Client::new(&proxy).await;
    assert_eq!(asker.ask("b").await.unwrap(), 2);
    assert!(begun.elapsed() >= late, "{:?}", begun.elapsed());
    proxy.set_faults(Faults::default());
    assert_eq!(asker.ask("c").await.unwrap(), 3);
}

/// A request that is held back is overtaken by later ones. If there are none, it is sent after its time.
#[tokio::test]
async fn held_back_requests_are_overtaken() {
    let (node, proxy) = start(Faults { held_back: 1_000, hold: LONG, ..Faults::default() }).await;
    let held = async { ask(&proxy, "held").await.unwrap() };
    let overtaking = async {
        while proxy.counts().held_back == 0 {
            tokio::task::yield_now().await;
        }
        proxy.set_faults(Faults::default());
        for _ in 0..OVERTAKERS {
            ask(&proxy, "later").await.unwrap();
        }
    };
    let (place, ()) = tokio::join!(held, overtaking);
    assert!(place > 1, "{:?}", node.received(1).await);
    assert_eq!((proxy.counts().held_back, proxy.counts().overtaken), (1, 1));
    proxy.set_faults(Faults { held_back: 1_000, hold: Duration::from_millis(50), ..Faults::default() });
    ask(&proxy, "alone").await.unwrap();
    assert_eq!((proxy.counts().held_back, proxy.counts().overtaken), (2, 1));
}

/// While the node is set to be gone, connections are refused. Afterwards the same port accepts them again.
#[tokio::test]
async fn connections_to_a_gone_node_are_refused() {
    let (_node, proxy) = start(Faults::default()).await;
    let mut asker = Client::new(&proxy).await;
    assert_eq!(asker.ask("a").await.unwrap(), 1);
    for turn in 0..3 {
        proxy.set_gone(true).await.unwrap();
        assert!(asker.ask("b").await.is_err());
        let error = TcpStream::connect(proxy.address()).await.unwrap_err();
        assert_eq!(error.kind(), std::io::ErrorKind::ConnectionRefused);
        proxy.set_gone(false).await.unwrap();
        asker = Client::new(&proxy).await;
        assert_eq!(asker.ask("c").await.unwrap(), turn + 2);
    }
}
