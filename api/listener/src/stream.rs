//! A connection's byte stream, with or without TLS.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};

use tidegate_types::Timestamp;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio_rustls::server::TlsStream;

use crate::tls::{self, Tls};

/// An accepted connection.
#[derive(Debug)]
pub enum Stream {
    Plain(TcpStream),
    /// A TLS connection. It is boxed so that plaintext connections use less memory.
    Tls(Box<TlsStream<TcpStream>>),
}

impl Stream {
    /// Does the handshake if the listener has TLS. Returns `None` if the other side closes the connection before the
    /// handshake, as health checks do. The caller must apply a timeout.
    ///
    /// # Errors
    /// The handshake fails, or the other side does not speak TLS. In the second case the other side is sent the bytes
    /// that `refusal` returns.
    pub async fn accept(stream: TcpStream, tls: Option<&Tls>, refusal: fn() -> String) -> io::Result<Option<Self>> {
        let Some(tls) = tls else { return Ok(Some(Self::Plain(stream))) };
        Box::pin(async { Ok(tls.accept(stream, refusal).await?.map(|stream| Self::Tls(Box::new(stream)))) }).await
    }

    #[inline]
    pub const fn is_tls(&self) -> bool {
        matches!(self, Self::Tls(_))
    }

    /// The subject and the expiry time of the certificate that the peer presented in the handshake.
    pub(crate) fn subject(&self) -> Option<(String, Timestamp)> {
        let Self::Tls(stream) = self else { return None };
        tls::subject_of(stream.get_ref().1.peer_certificates()?.first()?)
    }

    /// Returns the underlying socket, to access its options and addresses. Bytes written directly to it are not
    /// encrypted.
    #[inline]
    pub fn tcp(&self) -> &TcpStream {
        match self {
            Self::Plain(stream) => stream,
            Self::Tls(stream) => stream.get_ref().0,
        }
    }
}

impl AsyncRead for Stream {
    #[inline]
    fn poll_read(self: Pin<&mut Self>, context: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Plain(stream) => Pin::new(stream).poll_read(context, buffer),
            Self::Tls(stream) => Pin::new(stream).poll_read(context, buffer),
        }
    }
}

impl AsyncWrite for Stream {
    #[inline]
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        match self.get_mut() {
            Self::Plain(stream) => Pin::new(stream).poll_write(context, bytes),
            Self::Tls(stream) => Pin::new(stream).poll_write(context, bytes),
        }
    }

    #[inline]
    fn poll_write_vectored(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        match self.get_mut() {
            Self::Plain(stream) => Pin::new(stream).poll_write_vectored(context, slices),
            Self::Tls(stream) => Pin::new(stream).poll_write_vectored(context, slices),
        }
    }

    #[inline]
    fn is_write_vectored(&self) -> bool {
        true
    }

    #[inline]
    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Plain(stream) => Pin::new(stream).poll_flush(context),
            Self::Tls(stream) => Pin::new(stream).poll_flush(context),
        }
    }

    #[inline]
    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Plain(stream) => Pin::new(stream).poll_shutdown(context),
            Self::Tls(stream) => Pin::new(stream).poll_shutdown(context),
        }
    }
}
