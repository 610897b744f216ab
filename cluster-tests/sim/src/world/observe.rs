//! Separates the logs and metrics of the nodes, and turns a panic into a failure.

use std::fmt::{Debug, Write};
use std::sync::LazyLock;

use metrics::{Counter, Gauge, Histogram, Key, KeyName, Metadata, Recorder, SharedString, Unit};
use tracing::field::Field;
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::layer::{Context, SubscriberExt};
use tracing_subscriber::{EnvFilter, Layer};

use super::process::{self, Process};
use super::{clock, fail, reached};
use crate::probes::{PROBES, Source};

/// The filter of the log lines to print, for example `info` or `openraft=debug`.
static LOG: LazyLock<Option<String>> = LazyLock::new(|| {
    std::env::var("LOG")
        .ok()
        .filter(|filter| !filter.is_empty())
});

pub(super) fn is_verbose() -> bool {
    LOG.is_some()
}

pub(super) fn install() {
    super::heap_profile::IS_SAMPLING.set(LOG.as_deref() == Some("heap"));
    let filter = EnvFilter::new(format!("roomcast=info,{}", LOG.as_deref().unwrap_or("off")));
    let subscriber = tracing_subscriber::registry().with(filter).with(NodeLog);
    tracing::subscriber::set_global_default(subscriber).expect("one simulation per process");
    metrics::set_global_recorder(PerProcess).expect("one simulation per process");
    std::panic::set_hook(Box::new(|panic| {
        if is_verbose() {
            eprintln!("{panic}\n{}", std::backtrace::Backtrace::capture());
        }
        match process::current() {
            _ if process::has_ended() => {}
            Some(process) => fail("no panic", format!("{} {panic}", process.name)),
            None => fail("the simulator", panic.to_string()),
        }
    }));
}

struct NodeLog;

impl<S: Subscriber> Layer<S> for NodeLog {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        let process = process::current();
        if process.is_some() && process::has_ended() {
            return;
        }
        let mut line = String::new();
        event.record(&mut |field: &Field, value: &dyn Debug| {
            match field.name() {
                "message" => write!(line, "{value:?} "),
                name => write!(line, "{name}={value:?} "),
            }
            .expect("writing to a string succeeds");
        });
        let level = *event.metadata().level();
        if is_verbose() {
            let name = process.as_ref().map_or("outside", |it| &it.name);
            let seconds = clock::now().as_secs_f64();
            eprintln!("{seconds:8.3} s    {name} {level}: {line}");
        }
        let Some(process) = process else {
            return;
        };
        for (name, source) in PROBES {
            if matches!(source, Source::Log(text) if line.contains(text)) {
                reached(name);
            }
        }
        if process.name != crate::cluster::SPLIT_OFF_NODE {
            crate::clients::jumps::observe(&line);
        }
        crate::checks::log::check(&process, &line);
        if level == Level::ERROR {
            process.last_error.replace(line);
        }
    }
}

/// Counts the probes that a process's metrics show.
pub(super) fn count_metrics(process: &Process) {
    let text = process.metrics.render();
    for (name, source) in PROBES {
        let Source::Metric(series) = source else {
            continue;
        };
        if text
            .lines()
            .any(|line| line.starts_with(series) && !line.ends_with(" 0"))
        {
            reached(name);
        }
    }
}

/// Forwards to the recorder of the calling process.
struct PerProcess;

impl Recorder for PerProcess {
    fn describe_counter(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}
    fn describe_gauge(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}
    fn describe_histogram(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}

    fn register_counter(&self, key: &Key, metadata: &Metadata<'_>) -> Counter {
        let process = process::current();
        process.map_or(Counter::noop(), |it| {
            it.recorder.register_counter(key, metadata)
        })
    }

    fn register_gauge(&self, key: &Key, metadata: &Metadata<'_>) -> Gauge {
        let process = process::current();
        process.map_or(Gauge::noop(), |it| {
            it.recorder.register_gauge(key, metadata)
        })
    }

    fn register_histogram(&self, key: &Key, metadata: &Metadata<'_>) -> Histogram {
        let process = process::current();
        process.map_or(Histogram::noop(), |it| {
            it.recorder.register_histogram(key, metadata)
        })
    }
}
