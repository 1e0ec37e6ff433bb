//! A SOCKS5 and HTTP proxy, and a script in place of `kubectl`.

use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::sync::Arc;
use std::{fs, io};

use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader, copy_bidirectional};
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::Runtime;

use super::ports::{accept, free_port};

/// Starts a proxy, which stops with the runtime, and returns its login and address. `route` maps
/// the host and port that a client asks for to a port of 127.0.0.1.
pub fn start(runtime: &Runtime, route: impl Fn(&str, u16) -> u16 + Send + Sync + 'static) -> String {
    start_asking_with(407, runtime, route)
}

/// Like [`start`]. A CONNECT without the right login gets this `status`.
pub fn start_asking_with(
    status: u16,
    runtime: &Runtime,
    route: impl Fn(&str, u16) -> u16 + Send + Sync + 'static,
) -> String {
    let address = format!("127.0.0.1:{}", free_port());
    let listener = runtime.block_on(TcpListener::bind(&address)).expect("the port should be free");
    let route = Arc::new(route);
    runtime.spawn(async move {
        loop {
            let client = accept(&listener).await;
            let route = Arc::clone(&route);
            tokio::spawn(async move { serve(client, status, &*route).await });
        }
    });
    format!("ann:p%40ss@{address}")
}

/// Serves one connection with SOCKS5 or CONNECT, for the login `ann:p@ss`. Like ssh, it sends no
/// SOCKS reply if the target refuses.
async fn serve(client: TcpStream, login_status: u16, route: &(impl Fn(&str, u16) -> u16 + Sync)) -> io::Result<()> {
    let mut client = BufReader::new(client);
    let (port, accepted, refused): (u16, &[u8], &[u8]) = if client.read_u8().await? == 5 {
        client.read_exact(&mut [0; 3]).await?;
        client.write_all(&[5, 2]).await?;
        let mut login = [0; 10];
        client.read_exact(&mut login).await?;
        client.write_all(&[1, u8::from(&login != b"\x01\x03ann\x04p@ss")]).await?;
        let host = if client.read_u32().await? == 0x0501_0003 {
            let mut name = vec![0; client.read_u8().await?.into()];
            client.read_exact(&mut name).await?;
            String::from_utf8_lossy(&name).into_owned()
        } else {
            std::net::Ipv4Addr::from_bits(client.read_u32().await?).to_string()
        };
        (route(&host, client.read_u16().await?), &[5, 0, 0, 1, 0, 0, 0, 0, 0, 0], b"")
    } else {
        let mut head = String::new();
        while client.read_line(&mut head).await? > 2 {}
        if !head.contains("Basic YW5uOnBAc3M=") {
            return client.write_all(format!("HTTP/1.1 {login_status} No\r\n\r\n").as_bytes()).await;
        }
        let (host, port) = head.split(' ').find_map(|word| word.split_once(':')).expect("there should be a target");
        let port = route(host, port.parse().expect("the port should be a number"));
        (port, b"HTTP/1.1 200 OK\r\n\r\n", b"HTTP/1.1 502 No\r\n\r\n")
    };
    let Ok(mut target) = TcpStream::connect(("127.0.0.1", port)).await else {
        return client.write_all(refused).await;
    };
    client.write_all(accepted).await?;
    copy_bidirectional(&mut client, &mut target).await.map(drop)
}

/// Writes a shell script named `kubectl` into `dir`, and returns a `PATH` that finds it.
pub fn install_kubectl(dir: &Path, script: &str) -> String {
    let path = dir.join("kubectl");
    fs::write(&path, format!("#!/bin/sh\n{script}\n")).expect("the script should be written");
    fs::set_permissions(path, fs::Permissions::from_mode(0o755)).expect("the mode should be set");
    format!("{}:/usr/bin:/bin", dir.display())
}
