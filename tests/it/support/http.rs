//! A minimal HTTP client and server for loopback addresses.

use std::io::{self, BufRead as _, BufReader, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use super::wait::TIMEOUT;

/// Sends a request without a body, and returns the status and body of the response.
pub fn request(address: &str, method: &str, path: &str) -> io::Result<(u16, String)> {
    let mut stream = TcpStream::connect(address)?;
    stream.set_read_timeout(Some(TIMEOUT))?;
    stream.write_all(format!("{method} {path} HTTP/1.0\r\nHost: {address}\r\n\r\n").as_bytes())?;
    let mut response = String::new();
    stream.read_to_string(&mut response)?;
    let status = response.split(' ').nth(1).and_then(|status| status.parse().ok());
    let body = response.split_once("\r\n\r\n").map(|(_, body)| body.to_owned());
    status.zip(body).ok_or_else(|| io::Error::other(format!("invalid HTTP response: {response:?}")))
}

/// Serves GET requests until it is dropped.
pub struct Server {
    pub address: String,
    stopped: Arc<AtomicBool>,
}

impl Server {
    /// Starts an HTTP server on a free loopback port. `handler` maps a path to the response body,
    /// or to `None` for status 404.
    pub fn start(handler: impl Fn(&str) -> Option<String> + Send + Sync + 'static) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port should be free");
        let address = listener.local_addr().expect("the listener should be bound").to_string();
        let server = Self { address, stopped: Arc::default() };
        let stopped = Arc::clone(&server.stopped);
        let handler = Arc::new(handler);
        thread::spawn(move || {
            for stream in listener.incoming().take_while(|_| !stopped.load(Ordering::SeqCst)).flatten() {
                let handler = Arc::clone(&handler);
                thread::spawn(move || serve(&stream, &*handler));
            }
        });
        server
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.stopped.store(true, Ordering::SeqCst);
        // Wake the thread that waits for a connection.
        let _ = TcpStream::connect(&self.address);
    }
}

fn serve(mut stream: &TcpStream, handler: &dyn Fn(&str) -> Option<String>) -> io::Result<()> {
    let mut lines = BufReader::new(stream).lines().map_while(Result::ok);
    while let Some(request_line) = lines.next() {
        // Skip the headers.
        lines.find(String::is_empty);
        let (status, body) = match request_line.split(' ').nth(1).and_then(handler) {
            Some(body) => ("200 OK", body),
            None => ("404 Not Found", String::new()),
        };
        stream.write_all(format!("HTTP/1.1 {status}\r\nContent-Length: {}\r\n\r\n{body}", body.len()).as_bytes())?;
    }
    Ok(())
}
