//! The standard health service: the node as a whole serves as long as it runs. `conclave.v1.CryptoService` answers like
//! `/ready`, and `conclave.v1.KeyService` like `/ready?exclude=lease`.

use crate::context::NodeContext;
use crate::limits::HSM_CHECK_INTERVAL;
use crate::stopping::pause;
use std::sync::Arc;
use tokio::sync::watch;
use tonic_health::ServingStatus;
use tonic_health::server::HealthReporter;

const CRYPTO_SERVICE: &str = "conclave.v1.CryptoService";
const KEY_SERVICE: &str = "conclave.v1.KeyService";

/// Keeps the answers of the health service and the pulse up to date until the node stops.
pub(crate) async fn watch(
    context: Arc<NodeContext>,
    reporter: HealthReporter,
    mut stopping: watch::Receiver<bool>,
) {
    loop {
        let mut condition = context.condition();
        condition.warnings = context.own_warnings();
        let services = [
            (CRYPTO_SERVICE, context.why_not_serving().is_none()),
            (KEY_SERVICE, condition.is_ready),
        ];
        context
            .telemetry
            .pulse
            .note(condition, context.pipeline.recorded());
        for (service, serves) in services {
            let status = if serves {
                ServingStatus::Serving
            } else {
                ServingStatus::NotServing
            };
            reporter.set_service_status(service, status).await;
        }
        if !pause(&mut stopping, HSM_CHECK_INTERVAL).await {
            reporter
                .set_service_status("", ServingStatus::NotServing)
                .await;
            return;
        }
    }
}
