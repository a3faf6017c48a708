//! Provides what every command needs: the server to connect to, the request timeout, the output, and an async runtime
//! that Ctrl-C interrupts.

pub(crate) mod access;
pub(crate) mod contexts_file;

use std::ffi::OsString;
use std::future::Future;
use std::path::Path;
use std::time::Duration;

use tidegate_client::tls::CLIENT_CERTIFICATE_REFUSED;
use tidegate_client::{Client, ClientBuilder, Error, Problem};

use self::access::Access;
use self::contexts_file::{Contexts, Destination};
use tidegate_transfer::failure::advice;
use tidegate_transfer::failure::{Failure, UNKNOWN_CALL, is_foreign};
use tidegate_transfer::terminal::output::{Format, Output};
use tidegate_types::ErrorCode;
use tidegate_types::suggest::nearest;

/// The address of a node with the default configuration.
const SERVER_DEFAULT: &str = "http://127.0.0.1:8080";
/// The text shown as the source of the server URL when no URL is configured and [`SERVER_DEFAULT`] is used.
const DEFAULT: &str = "default";
/// The default timeout for requests that only read metadata.
const READ_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a command waits for the server before it prints a "still waiting" message.
const SILENCE_MAX: Duration = Duration::from_secs(3);
/// The timeout for requests that only improve an error message, by finding a similar name or the caller's identity.
const SUGGESTION_TIMEOUT: Duration = Duration::from_secs(1);

/// A value, and the flag or variable that set it.
#[derive(Debug, Clone)]
pub(crate) struct SourcedValue {
    source: &'static str,
    value: String,
}

impl SourcedValue {
    pub(crate) fn by(source: &'static str, value: String) -> Self {
        Self { source, value }
    }

    fn is_flag(&self) -> bool {
        self.source.starts_with("--")
    }
}

/// The headers and certificates given in flags and environment variables.
#[derive(Debug, Default)]
pub(crate) struct AccessOverrides {
    pub(crate) flags: Access,
    pub(crate) variables: Access,
}

/// How the flags and environment variables select the server.
#[derive(Debug, Clone)]
pub(crate) enum ServerChoice {
    /// A server URL was given.
    Server(SourcedValue),
    /// A context name was given.
    Context(SourcedValue),
    /// No server URL or context name was given, so the current context is used, or else [`SERVER_DEFAULT`].
    Default,
}

impl ServerChoice {
    /// Whether a flag selects a different server than the environment does. If so, the environment's token and
    /// certificates must not be used.
    pub(crate) fn is_foreign_to_environment(&self) -> bool {
        let server = variable("TIDEGATE_SERVER");
        let context = variable("TIDEGATE_CONTEXT");
        match self {
            Self::Server(named) if named.is_flag() => server.or(context).is_some_and(|own| own != named.value),
            Self::Context(named) if named.is_flag() => {
                server.is_some() || context.is_some_and(|own| own != named.value)
            }
            Self::Server(_) | Self::Context(_) | Self::Default => false,
        }
    }
}

/// Returns the value of an environment variable; `None` if it is unset or empty.
fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|text| !text.is_empty())
}

/// The global settings for one run of a command: server, credentials, timeout and output.
#[derive(Debug)]
pub struct Invocation {
    /// Where results and messages go.
    pub output: Output,
    target: ServerChoice,
    given: AccessOverrides,
    timeout: Option<Duration>,
}

/// The server that a command connects to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Server {
    /// The server's base URL.
    pub url: String,
    /// Where the URL comes from: a flag, a variable, a context or `default`.
    pub origin: String,
}

impl Invocation {
    pub(crate) fn new(output: Output, target: ServerChoice, given: AccessOverrides, timeout: Option<Duration>) -> Self {
        Self { output, target, given, timeout }
    }

    /// The headers and certificates given in flags.
    pub(crate) const fn flags(&self) -> &Access {
        &self.given.flags
    }

    /// The value of `--timeout`.
    pub(crate) fn timeout(&self) -> Option<Duration> {
        self.timeout
    }

    /// Returns the server to connect to.
    ///
    /// # Errors
    /// If the named context does not exist, or the contexts file cannot be read.
    pub fn server(&self) -> Result<Server, Failure> {
        self.destination().map(|(server, _)| server)
    }

    /// Returns the server, and the headers and certificates to use with it.
    ///
    /// Headers and certificates given in flags override those in environment variables, which override those saved in
    /// the context. As an exception, a context selected with the `--context` flag overrides the environment variables.
    /// If the server is given as a URL instead of a context name, saved credentials are used only if `tidegate login`
    /// has stored a token for that URL.
    pub(crate) fn destination(&self) -> Result<(Server, Access), Failure> {
        let AccessOverrides { flags, variables } = &self.given;
        // A command with a URL does not need the contexts file, so an invalid file is ignored here.
        let login = |url: &str| {
            Contexts::read().ok().and_then(|contexts| contexts.login_for(url)).unwrap_or_default().and(variables)
        };
        let (url, origin, access) = match &self.target {
            ServerChoice::Server(named) => (named.value.clone(), named.source.to_owned(), login(&named.value)),
            ServerChoice::Context(named) => {
                let Destination { server, access } =
                    Contexts::read()?.destination(&named.value, &format!(" ({})", named.source))?;
                let access = if named.is_flag() { variables.clone().and(&access) } else { access.and(variables) };
                (server, format!("context {}, named by {}", named.value, named.source), access)
            }
            ServerChoice::Default => match Contexts::read()?.current() {
                Some((name, Destination { server, access })) => {
                    (server, format!("the current context, {name}"), access.and(variables))
                }
                None => (SERVER_DEFAULT.to_owned(), DEFAULT.to_owned(), login(SERVER_DEFAULT)),
            },
        };
        Ok((Server { url, origin }, access.and(flags)))
    }

    /// Returns the name of the context (a saved server URL with credentials) that this command uses. If the user gave a
    /// server URL, this is the context with that URL. If the user gave neither a URL nor a context, it is the current
    /// context.
    pub(crate) fn context_name(&self, contexts: &Contexts) -> Option<String> {
        let name = match &self.target {
            ServerChoice::Server(named) => contexts.name_of(&named.value),
            ServerChoice::Context(named) => Some(named.value.as_str()),
            ServerChoice::Default => {
                contexts.current().map(|(name, _)| name).or_else(|| contexts.name_of(SERVER_DEFAULT))
            }
        };
        name.map(str::to_owned)
    }

    /// Whether `TIDEGATE_TOKEN` is set and is used for the selected server.
    pub(crate) fn has_token_variable(&self) -> bool {
        self.given.variables.has_authorization()
    }

    /// The server's URL, if it was given in a flag or an environment variable.
    pub(crate) fn named_server(&self) -> Option<String> {
        match &self.target {
            ServerChoice::Server(named) => Some(named.value.clone()),
            ServerChoice::Context(_) | ServerChoice::Default => None,
        }
    }

    /// Builds an invocation from a partly typed command line, for shell completion.
    pub(crate) fn of_words(words: &[OsString], timeout: Duration) -> Self {
        let words: Vec<&str> = words.iter().filter_map(|word| word.to_str()).collect();
        let value = |flag: &str| {
            let after = words.windows(2).filter(|pair| pair[0] == flag).map(|pair| pair[1].to_owned());
            let attached =
                words.iter().filter_map(|word| word.strip_prefix(flag)?.strip_prefix('=').map(str::to_owned));
            after.chain(attached).next()
        };
        let target = if let Some(url) = value("--server") {
            ServerChoice::Server(SourcedValue::by("--server", url))
        } else if let Some(name) = value("--context") {
            ServerChoice::Context(SourcedValue::by("--context", name))
        } else if let Some(url) = variable("TIDEGATE_SERVER") {
            ServerChoice::Server(SourcedValue::by("TIDEGATE_SERVER", url))
        } else {
            variable("TIDEGATE_CONTEXT")
                .map_or(ServerChoice::Default, |name| ServerChoice::Context(SourcedValue::by("TIDEGATE_CONTEXT", name)))
        };
        let access = |[token, ca, cert, key]: [Option<String>; 4]| {
            // Standard input belongs to the shell.
            let token = token.filter(|token| token != "@-");
            let [ca, cert, key] = [&ca, &cert, &key].map(|path| path.as_deref().map(Path::new));
            Access::new(&[], token.as_deref(), ca)
                .and_then(|access| access.with_certificate(cert, key))
                .unwrap_or_default()
        };
        let own = |name: &str| variable(name).filter(|_| !target.is_foreign_to_environment());
        let given = AccessOverrides {
            flags: access(["--token", "--ca", "--cert", "--cert-key"].map(value)),
            variables: access(["TIDEGATE_TOKEN", "TIDEGATE_CA", "TIDEGATE_CERT", "TIDEGATE_CERT_KEY"].map(own)),
        };
        Self::new(Output::new(Format::Name, true, false), target, given, Some(timeout))
    }

    /// Returns a client whose requests time out after `--timeout`.
    pub(crate) fn client(&self) -> Result<Client, Failure> {
        self.client_within(self.timeout)
    }

    /// Returns a client for requests that only read metadata. The default timeout is 10 s.
    ///
    /// # Errors
    /// The same as [`Invocation::server`], or if the URL is invalid.
    pub fn read_client(&self) -> Result<Client, Failure> {
        self.client_within(self.timeout.or(Some(READ_TIMEOUT)))
    }

    fn client_within(&self, timeout: Option<Duration>) -> Result<Client, Failure> {
        let builder = self.client_builder()?;
        let builder = match timeout {
            Some(timeout) => builder.timeout(timeout),
            None => builder,
        };
        Ok(builder.build()?)
    }

    /// Returns a client that uses `access` instead of the invocation's credentials. The default timeout is 10 s.
    pub(crate) fn client_with(&self, url: &str, access: &Access) -> Result<Client, Failure> {
        Ok(access.apply(Client::builder(url))?.timeout(self.timeout.unwrap_or(READ_TIMEOUT)).build()?)
    }

    /// Returns a client builder configured with the server, headers and certificates.
    pub(crate) fn client_builder(&self) -> Result<ClientBuilder, Failure> {
        let (server, access) = self.destination()?;
        access.apply(Client::builder(&server.url))
    }

    /// Runs `work`, and prints which server it is waiting for if it takes longer than 3 s.
    pub async fn watched<T>(&self, work: impl Future<Output = T>) -> T {
        let mut work = std::pin::pin!(work);
        match tokio::time::timeout(SILENCE_MAX, &mut work).await {
            Ok(result) => result,
            Err(_) => {
                if let Ok(server) = self.server() {
                    self.output.note(&format!("still waiting for {}", server.url));
                }
                work.await
            }
        }
    }

    /// Runs `work` until it ends or Ctrl-C cancels it. Work that has to clean up uses [`Invocation::block_on_to_end`].
    ///
    /// # Errors
    /// Those of `work`, and [`Failure::Interrupted`].
    pub fn block_on<T>(&self, work: impl Future<Output = Result<T, Failure>>) -> Result<T, Failure> {
        self.block_on_to_end(async {
            tokio::select! {
                // The first poll installs the handler. Without it, Ctrl-C at a prompt would leave the terminal without
                // echo.
                biased;
                _ = tokio::signal::ctrl_c() => Err(Failure::Interrupted),
                result = work => result,
            }
        })
    }

    /// Runs `work` to completion. Ctrl-C does not cancel it, so `work` must handle signals itself.
    pub(crate) fn block_on_to_end<T>(&self, work: impl Future<Output = Result<T, Failure>>) -> Result<T, Failure> {
        self.block_on_runtime(tokio::runtime::Builder::new_current_thread().enable_all().build()?, work)
    }

    /// As [`Invocation::block_on_to_end`], with a second thread for the tasks that `work` starts.
    pub(crate) fn block_on_with_worker<T>(&self, work: impl Future<Output = Result<T, Failure>>) -> Result<T, Failure> {
        self.block_on_runtime(tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build()?, work)
    }

    fn block_on_runtime<T>(
        &self,
        runtime: tokio::runtime::Runtime,
        work: impl Future<Output = Result<T, Failure>>,
    ) -> Result<T, Failure> {
        let result = runtime.block_on(async {
            match work.await {
                Ok(value) => Ok(value),
                Err(failure) => Err(self.with_advice(failure).await),
            }
        });
        // A DNS look-up may still run on a thread. Its result is not needed.
        runtime.shutdown_background();
        result
    }

    /// Adds advice to an error: what to do, or which server was contacted and where its address came from.
    async fn with_advice(&self, failure: Failure) -> Failure {
        let failure = match failure {
            Failure::Advised(Error::Problem(problem), advice) if is_refusal(&problem) => {
                let advice = format!("{advice}\n  {}", self.advice_on_refusal(&problem).await);
                return Failure::Advised(Error::Problem(problem), advice);
            }
            Failure::Advised(error @ Error::Problem(_), advice) => {
                match self.with_nearest_topic(Failure::Client(error)).await {
                    Failure::Client(error) => return Failure::Advised(error, advice),
                    other => return other,
                }
            }
            other => other,
        };
        let (Failure::Client(error), Ok(server)) = (&failure, self.server()) else { return failure };
        let advice = match error {
            Error::Connect { .. } if server.origin == DEFAULT => {
                "start a node with `tidegate serve`, or name one: --server URL, TIDEGATE_SERVER, or `tidegate context add`".to_owned()
            }
            Error::Connect { .. } => format!("this address comes from {}", server.origin),
            Error::Certificate { .. } => {
                "use --ca FILE to trust the server's certificate authority or its own certificate".to_owned()
            }
            Error::Problem(problem) if is_foreign(error) && matches!(problem.status, Some(401 | 403)) => {
                format!("a proxy in front of the node denied access to {}: pass its credentials \
                         with --token or --http-header", server.url)
            }
            Error::Problem(problem) if is_refusal(problem) => self.advice_on_refusal(problem).await,
            Error::Problem(problem) if problem.code == CLIENT_CERTIFICATE_REFUSED => {
                "use --cert and --cert-key to present a certificate from a CA that the server trusts".to_owned()
            }
            Error::Timeout(_) => format!("the server is {} ({}); --timeout sets the time limit", server.url, server.origin),
            Error::Problem(problem) if problem.code == UNKNOWN_CALL => match path_of(&server.url) {
                "" => "the node does not support this request: is it older than this command?".to_owned(),
                path => format!("the address {} ({}) has the path {path}: is that right?", server.url, server.origin),
            },
            Error::Problem(problem) if problem.code == "topic-not-found" => return self.with_nearest_topic(failure).await,
            error if is_foreign(error) => format!("is the server at {} a Tidegate node? ({})", server.url, server.origin),
            Error::Broken(_) => format!("the server is {} ({})", server.url, server.origin),
            _ => match error.problem().and_then(advice::keys) {
                Some(advice) => advice,
                None => return failure,
            },
        };
        match failure {
            Failure::Client(error) => Failure::Advised(error, advice),
            other => other,
        }
    }

    /// The flag or environment variable that supplied the credential.
    fn credential_source(&self) -> Option<&'static str> {
        let is_hidden_by_context = matches!(&self.target, ServerChoice::Context(named) if named.is_flag());
        let variable = (self.has_token_variable() && !is_hidden_by_context).then_some("TIDEGATE_TOKEN");
        self.given.flags.has_authorization().then_some("--token or --http-header").or(variable)
    }

    async fn advice_on_refusal(&self, problem: &Problem) -> String {
        if problem.status == Some(401) {
            return advice::unauthenticated(problem, self.credential_source());
        }
        let caller = async { self.client_within(Some(SUGGESTION_TIMEOUT)).ok()?.whoami().await.ok() };
        advice::forbidden(problem, caller.await.as_ref())
    }

    /// Adds the most similar existing topic name to a `topic-not-found` error, if the server lists its topics within
    /// `SUGGESTION_TIMEOUT`.
    async fn with_nearest_topic(&self, failure: Failure) -> Failure {
        let Failure::Client(Error::Problem(mut problem)) = failure else { return failure };
        if problem.code != "topic-not-found" {
            return Failure::Client(Error::Problem(problem));
        }
        let names = async {
            let client = self.client_within(Some(SUGGESTION_TIMEOUT)).ok()?;
            let topics = tokio::time::timeout(SUGGESTION_TIMEOUT, client.list_topics("")).await.ok()?.ok()?;
            Some(topics.into_iter().map(|topic| topic.name).collect::<Vec<_>>())
        };
        if let Some(wrong) = problem.extras.get("topic").and_then(serde_json::Value::as_str).map(str::to_owned)
            && !problem.extras.contains_key("did_you_mean")
            && let Some(names) = names.await
            && let Some(near) = nearest(&wrong, names.iter().map(String::as_str))
        {
            problem.extras.insert("did_you_mean".to_owned(), near.into());
        }
        Failure::Client(Error::Problem(problem))
    }
}

/// Whether the node rejected the credential, or the caller lacks a permission.
fn is_refusal(problem: &Problem) -> bool {
    matches!(problem.known_code(), Some(ErrorCode::Unauthenticated | ErrorCode::Forbidden))
}

/// The path of a URL, without a slash at its end.
fn path_of(url: &str) -> &str {
    let after = url.split_once("://").map_or(url, |(_, after)| after);
    after.find('/').map_or("", |at| after[at..].trim_end_matches('/'))
}
