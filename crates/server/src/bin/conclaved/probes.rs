//! The port for metrics and probes.

use anyhow::{Context as _, Result};
use bytes::Bytes;
use conclave_server::NodeContext;
use conclave_server::config::Port;
use conclave_server::limits::SCRAPE_PAUSE;
use conclave_tls::{HttpAnswer, HttpRequest, TlsNetwork, bind, serve_http_behind};
use std::sync::Arc;
use tokio::net::TcpListener;
use tokio::sync::Mutex;
use tokio::task::{JoinSet, block_in_place};
use tokio::time::Instant;

const OPENMETRICS: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";

type LastScrape = Mutex<Option<(Instant, Bytes)>>;

pub(crate) struct Probes {
    /// Knows the load balancers, also after a reload.
    network: Arc<TlsNetwork>,
    address: Option<String>,
    server: JoinSet<()>,
}

impl Probes {
    pub(crate) fn new(network: Arc<TlsNetwork>) -> Self {
        Self {
            network,
            address: None,
            server: JoinSet::new(),
        }
    }

    /// `None` closes the port. After an error, the old port is open.
    pub(crate) async fn move_to(
        &mut self,
        context: &Arc<NodeContext>,
        port: Option<&Port>,
    ) -> Result<()> {
        let new = port.map(|it| it.listen.clone());
        if new == self.address {
            return Ok(());
        }
        // First, because the new address may have the same port.
        self.close().await;
        match listen(new.as_deref()).await {
            Ok(listener) => self.serve(context, new, listener),
            Err(error) => {
                let old = self.address.take();
                let listener = listen(old.as_deref()).await?;
                self.serve(context, old, listener);
                return Err(error);
            }
        }
        Ok(())
    }

    pub(crate) fn serve(
        &mut self,
        context: &Arc<NodeContext>,
        address: Option<String>,
        listener: Option<TcpListener>,
    ) {
        self.address = address;
        if let Some(listener) = listener {
            let (context, last_scrape) = (context.clone(), Arc::<LastScrape>::default());
            let answer = move |request| answer(context.clone(), last_scrape.clone(), request);
            let network = self.network.clone();
            let serving = serve_http_behind(listener, move |it| network.is_proxy(it), answer);
            self.server.spawn(async { match serving.await {} });
        }
    }

    pub(crate) async fn close(&mut self) {
        self.server.shutdown().await;
    }
}

pub(crate) async fn listen(address: Option<&str>) -> Result<Option<TcpListener>> {
    let Some(address) = address else {
        return Ok(None);
    };
    let failed = || {
        format!("cannot listen on {address} for metrics: is another process there? See `ss -ltnp`")
    };
    bind(address).await.map(Some).with_context(failed)
}

async fn answer(
    context: Arc<NodeContext>,
    last_scrape: Arc<LastScrape>,
    request: HttpRequest,
) -> HttpAnswer {
    match (request.method().as_str(), request.uri().path()) {
        ("GET" | "HEAD", "/live") => HttpAnswer::line(200, "the node runs"),
        ("GET" | "HEAD", "/ready") => {
            let mut query = request.uri().query().unwrap_or_default().split('&');
            let why_not = if query.any(|it| it == "exclude=lease") {
                context.why_not_ready()
            } else {
                context.why_not_serving()
            };
            match why_not {
                None => HttpAnswer::line(200, "the node is ready"),
                Some(why) => HttpAnswer::line(503, why),
            }
        }
        ("GET" | "HEAD", "/metrics") => {
            let mut last = last_scrape.lock().await;
            let (made, body) = last
                .take()
                .filter(|(made, _)| made.elapsed() < SCRAPE_PAUSE)
                .unwrap_or_else(|| {
                    let body = Bytes::from(block_in_place(|| context.metrics()));
                    (Instant::now(), body)
                });
            *last = Some((made, body.clone()));
            HttpAnswer {
                status: 200,
                content_type: OPENMETRICS,
                body,
            }
        }
        _ => HttpAnswer::line(
            404,
            "this port answers GET /metrics, GET /live and GET /ready",
        ),
    }
}
