//! Closes, purges and moves a customer's namespace (docs/guides/customers.md).
//!
//! A request without a successful response can take effect after later requests. Each step
//! therefore has a new namespace, and no split follows a failed request to begin or abandon one.
//!
//! A new cell has one member, and its only fault is a power loss.

use std::cell::Cell;
use std::net::IpAddr;
use std::rc::Rc;
use std::time::Duration;

use serde_json::{Value, json};
use tokio::time::{sleep, timeout};

use super::restore::restore_with;
use super::stop;
use crate::api;
use crate::cluster::{Cluster, Node};
use crate::customer::{CLOSED, Customer, MOVING, PROMISE};
use crate::plan::{Action, Fence, Step};
use crate::run::Run;
use crate::world::disk::Disk;
use crate::world::process::End;
use crate::world::{clock, fail, fired, note, one_in, pick, random_ms, reached};

const REQUEST_TIMEOUT: Duration = Duration::from_secs(6);

struct Procedure {
    run: &'static Run,
    customer: Customer,
    /// The namespace's name, or a prefix of it.
    pattern: String,
    /// Whether a failed request may still take effect.
    is_in_doubt: Cell<bool>,
}

pub(crate) async fn perform(run: &'static Run, fence: Fence, step: &Step) {
    let prefix = format!("/c{}-", run.steps_begun.get());
    let (mut split_doubt, reason) = match fence {
        Fence::CloseNamespace | Fence::PurgeNamespace => (None, CLOSED),
        Fence::AbandonSplit | Fence::SplitCell => (Some(run.operator.split.lock().await), MOVING),
    };
    let _turn = run.operator.cluster.read().await;
    // A restore can bring back an unfinished split.
    let is_restored = run.cluster.restored_at.get().is_some();
    if split_doubt.as_deref().is_some_and(|it| *it || is_restored) {
        return;
    }
    let procedure = Procedure {
        run,
        customer: Customer::new(run, format!("{prefix}a"), reason),
        pattern: format!("{prefix}{}", if one_in(2) { "*" } else { "a" }),
        is_in_doubt: Cell::new(false),
    };
    tokio::select! {
        biased;
        () = Box::pin(procedure.follow(fence, Duration::from_millis(step.for_ms))) => {}
        () = Box::pin(procedure.customer.work()) => {}
    }
    if let Some(doubt) = split_doubt.as_deref_mut() {
        *doubt = procedure.is_in_doubt.get();
    }
    fired(&Action::Fence(fence).name());
}

impl Procedure {
    async fn follow(&self, fence: Fence, time: Duration) {
        let (run, customer) = (self.run, &self.customer);
        let (begin, end, body) = match fence {
            Fence::AbandonSplit | Fence::SplitCell => ("begin-split", "abandon-split", json!({})),
            _ => ("close-namespaces", "open-namespaces", self.namespaces()),
        };
        run.until("liveness", async || customer.is_served(0)).await;
        self.change(&run.cluster, begin, &self.namespaces()).await;
        customer.fenced_at.set(Some(clock::now()));
        // Without a wait, the removal races with the disconnects.
        if !time.is_zero() {
            sleep(time).await;
            run.until(PROMISE, async || customer.is_disconnected())
                .await;
        }
        if fence == Fence::SplitCell && !self.is_in_doubt.get() {
            return self.finish_split().await;
        }
        if fence == Fence::PurgeNamespace {
            customer.purged_at.set(Some(clock::now()));
            self.change(&run.cluster, "purge-namespaces", &self.namespaces())
                .await;
            run.until(PROMISE, async || customer.is_empty().await).await;
        }
        customer.fenced_at.set(None);
        let count = customer.request_count();
        self.change(&run.cluster, end, &body).await;
        let is_served = async || {
            if self.is_in_doubt.get() {
                self.request(&run.cluster, end, &body).await?;
            }
            customer.is_served(count)
        };
        run.until(PROMISE, is_served).await;
        customer.check().await;
    }

    fn namespaces(&self) -> Value {
        json!({ "namespaces": [self.pattern] })
    }

    /// Sends a request to any member or gateway of a cell.
    async fn request(&self, cell: &Cluster, route: &str, body: &Value) -> Result<Value, String> {
        let node = pick(&cell.running()).ok_or("no node is running")?;
        let path = format!("/v1/{route}");
        let response = timeout(REQUEST_TIMEOUT, api::post(&node, &path, body.clone())).await;
        match response.unwrap_or_else(|elapsed| Err(elapsed.into())) {
            Ok(bytes) => Ok(serde_json::from_slice(&bytes).expect("it is JSON")),
            Err(error) => {
                self.is_in_doubt.set(true);
                Err(format!("{path} at {}: {error}", node.name))
            }
        }
    }

    /// Repeats a request until it succeeds.
    async fn change(&self, cell: &Cluster, route: &str, body: &Value) -> Value {
        note(format!(
            "the operator requests {route} for {}",
            self.pattern
        ));
        let request = async || self.request(cell, route, body).await;
        let response = self.run.until("liveness", request).await;
        note(format!("{route} for {} is acknowledged", self.pattern));
        response
    }

    /// Waits until a cell reports this location and no pending work, and returns that report.
    async fn until_settled(&self, cell: &Cluster, location: &str) -> Value {
        let is_own = |rule: &Value| {
            rule["namespaces"] == self.pattern
                && rule["location"] == location
                && rule["complete"] == true
        };
        let report = async || {
            let node = pick(&cell.running()).ok_or("no node is running")?;
            let report = api::get(&node, "/v1/fences").await;
            let report = report.map_err(|error| error.to_string())?;
            let is_listed = report["fences"]
                .as_array()
                .into_iter()
                .flatten()
                .any(is_own);
            match is_listed && report["pending"] == 0 {
                true => Ok(report),
                false => Err(format!("{} reports the fences {report}", node.name)),
            }
        };
        self.run.until(PROMISE, report).await
    }

    async fn finish_split(&self) {
        let (run, customer, old) = (self.run, &self.customer, &self.run.cluster);
        self.until_settled(old, "leaving").await;
        let host = old.new_host();
        let new = run
            .until("recovery", async || self.restore(host).await)
            .await;
        let member = new.members().remove(0);
        run.new_cell.replace(Some(Rc::clone(&new)));
        customer.new_member.replace(Some(Rc::clone(&member)));
        note(format!("the operator starts {} as a new cell", member.name));
        crate::document::apply_until_ready(run, &new.members(), false).await;
        run.until_ready(&member).await;
        let ticket = json!({ "ticket": self.until_settled(&new, "arriving").await["ticket"] });
        let mut released = self.change(old, "release-split", &ticket).await;
        if one_in(2) {
            // The command was interrupted, and the operator repeats it.
            maybe_lose_power(&member).await;
            released = self.change(old, "release-split", &ticket).await;
        }
        customer.has_moved.set(true);
        let (count, receipt) = (
            customer.request_count(),
            json!({ "receipt": released["receipt"] }),
        );
        self.change(&new, "accept-split", &receipt).await;
        maybe_lose_power(&member).await;
        self.change(old, "purge-namespaces", &self.namespaces())
            .await;
        run.until(PROMISE, async || customer.is_served(count)).await;
        customer.check().await;
        self.until_settled(old, "elsewhere").await;
        for namespace in run.clients.namespaces() {
            let body = json!({ "namespace": namespace, "rooms": ["empty"], "event": "check" });
            if api::post(&member, "/v1/publish", body).await.is_ok() {
                fail(PROMISE, format!("both cells accept {namespace}"));
            }
        }
        reached("split finished");
        let _hold = stop(run, &member, End::Killed).await;
        run.new_cell.take();
    }

    /// Takes a backup, and restores it as a cell with one member.
    async fn restore(&self, host: IpAddr) -> Result<Rc<Cluster>, String> {
        const FILE: &str = "split.backup";
        let old = &self.run.cluster;
        let node = pick(&old.running()).ok_or("no node is running")?;
        let backup = api::post(&node, "/v1/backup", json!({})).await;
        std::fs::write(FILE, backup.map_err(|it| it.to_string())?).expect("a writable file");
        let disk = Disk::new();
        disk.is_in_new_cell.set(true);
        let new = old.split_off(host, Rc::clone(&disk));
        let flags = new.identity_flags(&new.members()[0]);
        let restored = restore_with(FILE, flags, &["--split"]).await;
        restored.map_err(|error| format!("roomcast restore --split fails: {error}"))?;
        disk.lose_power();
        Ok(Rc::new(new))
    }
}

/// The faults of a plan concern only the old cell.
async fn maybe_lose_power(member: &Node) {
    sleep(random_ms(0..500)).await;
    if one_in(3) {
        note(format!("{} loses power", member.name));
        member.end(End::PowerLost);
    }
}
