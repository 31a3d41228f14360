//! The goal of an undo: the key works, and stays. It is checked before anybody stops the old nodes, and again in the restored cluster.

use super::reading::Reading;
use crate::{Context, Error, text};
use conclave_client::v1;
use conclave_core::{KeyState, KeyVersion, Life, TimeMs, Transition, VersionNumber};
use conclave_pki::UndoneKey;

/// Returns what the restored state has of the key. Fails if it lacks the key's material.
pub(super) fn plan(name: &str, reading: &Reading, now: TimeMs) -> Result<UndoneKey, Error> {
    let (report, file) = (&reading.report, &reading.origin.file);
    let (name, version) = report.mistake().unwrap_or((name, 0));
    let mut keys = reading.replay.state().keys().list("", None);
    let key = keys.find(|key| key.info.name.as_str() == name);
    let all = key.into_iter().flat_map(|key| key.versions.iter());
    let meant: Vec<_> = all
        .filter(|(number, _)| [0, number.0].contains(&version))
        .map(|(number, own)| (number.0, own.state))
        .collect();
    let shown = text::key_and_version(name, version);
    let Some(key) = key.filter(|_| !meant.is_empty()) else {
        return Err(Error::NothingDone {
            problem: format!(
                "{shown} is newer than {file}, the last backup before the mistake, so no restore brings it back"
            ),
            remedy: "leave the cluster running. If another repository has a backup from the life of this key, name it in --from",
        });
    };
    let is_gone = |(number, state): &(u32, KeyState)| {
        *state == KeyState::Destroyed || report.is_erased(name, *number)
    };
    if key.info.state == KeyState::Destroyed || meant.iter().all(is_gone) {
        return Err(Error::NothingDone {
            problem: format!(
                "the material of {shown} is erased from {file}, so no restore of this backup brings it back"
            ),
            remedy: "leave the cluster running. If you have a copy of the repository from before the erasure, name it in --from",
        });
    }
    if key.loan_ends().is_some_and(|until| until <= now) {
        return Err(Error::NothingDone {
            problem: format!(
                "the material of {shown} has expired, so the restored cluster would remove it again"
            ),
            remedy: "leave the cluster running, and let the owner import the material again",
        });
    }
    let own = key
        .versions
        .get(VersionNumber(version))
        .map(KeyVersion::life);
    if own.into_iter().chain([key.info.life()]).any(is_deactivated) {
        return Err(Error::NothingDone {
            problem: format!(
                "{shown} would come back DEACTIVATED, because --undo takes only the key's last ending back"
            ),
            remedy: "leave the cluster running. Find the record of the deactivation with `conclave key history`, and give it to --until. \
                     This needs a backup from before that record",
        });
    }
    let state = if version == 0 {
        key.info.state
    } else {
        meant[0].1
    };
    Ok(UndoneKey {
        name: name.to_owned(),
        version,
        is_scheduled: state == KeyState::DestroyScheduled,
    })
}

fn is_deactivated(life: Life) -> bool {
    let cancelled = life.after(Transition::CancelDestruction).unwrap_or(life);
    cancelled.state == KeyState::Deactivated
}

/// Names the other versions that the restored key cannot use.
pub(super) fn left_ended(undone: &UndoneKey, reading: &Reading) -> Option<String> {
    let mut keys = reading.replay.state().keys().list("", None);
    let key = keys.find(|key| key.info.name.as_str() == undone.name)?;
    let mut ended = key.versions.iter().filter(|(number, version)| {
        number.0 != undone.version
            && (version.state == KeyState::Destroyed || is_deactivated(version.life()))
    });
    let (first, _) = ended.next()?;
    Some(format!(
        "--undo takes only the last ending back. Version {first} of {} and {} more stay destroyed or deactivated. If you need them, \
         find their records with `conclave key history`, and give the first one to --until",
        undone.name,
        ended.count()
    ))
}

/// Cancels the destruction that the undo has brought back, if the planner may, and looks at the key. Returns what is left to do.
pub(super) async fn finish(key: &UndoneKey, context: Context<'_>) -> Option<String> {
    let shown = text::key_and_version(&key.name, key.version);
    let target = match key.version {
        0 => key.name.clone(),
        version => format!("{} --version {version}", key.name),
    };
    let look = format!("see `conclave key get {}`", key.name);
    match bring_back(key, context).await {
        Ok(v1::KeyState::Active) => {
            context.dialog.note(&format!("{shown} is ACTIVE again"));
            None
        }
        Ok(state) => Some(format!(
            "{shown} is back, but is {}: {look}",
            text::key_state(state.into())
        )),
        Err(why) if key.is_scheduled => Some(format!(
            "{shown} does not work yet, and may be DESTROYED AGAIN in a day. An administrator of the key must run `conclave key \
             cancel-destroy {target}` and `conclave key enable {target}`. You could not: {why}"
        )),
        Err(why) => Some(format!(
            "an administrator must check that {shown} works: {look}. You could not: {why}"
        )),
    }
}

/// Returns the state that decides whether the key can be used.
async fn bring_back(undone: &UndoneKey, context: Context<'_>) -> Result<v1::KeyState, Error> {
    let client = context.client()?;
    let transition = || v1::TransitionRequest {
        request_id: Vec::new(),
        name: undone.name.clone(),
        version: undone.version,
    };
    let state_of = |key: &v1::Key| {
        let own = key.versions.iter().find(|own| own.number == undone.version);
        own.map_or(key.state(), v1::KeyVersion::state)
    };
    let request = v1::GetKeyRequest {
        name: undone.name.clone(),
        ..v1::GetKeyRequest::default()
    };
    let mut key = client.get_key(request).await?;
    if undone.is_scheduled && state_of(&key) == v1::KeyState::DestroyScheduled {
        key = client.cancel_key_destruction(transition()).await?;
    }
    if undone.is_scheduled && state_of(&key) == v1::KeyState::Disabled {
        key = client.enable_key(transition()).await?;
    }
    Ok(if key.state() == v1::KeyState::Active {
        state_of(&key)
    } else {
        key.state()
    })
}
