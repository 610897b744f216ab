//! Turns the configuration that all machines share into that of this machine.

use std::net::{IpAddr, SocketAddr};

use toml::Table;
use toml::de::DeTable;

use crate::cli::known_cluster::{API_PORT, CLIENT_PORT, PEER_PORT};
use crate::toml_error;

/// What decides this machine's address and role.
pub(super) struct Placement<'a> {
    /// `--address`.
    pub(super) address: Option<IpAddr>,
    /// `--role`.
    pub(super) role: Option<&'a str>,
    /// The text of the installed configuration.
    pub(super) previous: Option<&'a str>,
    /// Whether this machine has an address.
    pub(super) is_local: &'a dyn Fn(IpAddr) -> bool,
}

impl Placement<'_> {
    /// Adds the role and the listen addresses that `input` lacks. Its comments stay.
    pub(super) fn apply(&self, input: &str) -> Result<String, String> {
        let given: Table = toml::from_str(input).map_err(|error| {
            let (line, problem) = toml_error::describe(input, &error);
            format!("the configuration is not valid TOML: line {line}: {problem}")
        })?;
        let previous = self.previous.and_then(|text| toml::from_str(text).ok());
        let previous: Table = previous.unwrap_or_default();
        let role = match (self.role, text(&given, "role")) {
            (Some(flag), Some(own)) if flag != own => {
                return Err(format!("flag --role conflicts with the file's role {own}"));
            }
            (flag, own) => flag.or(own).or(text(&previous, "role")),
        };
        let peer = self.peer_address(&given, &previous)?;
        let is_gateway = role == Some("gateway");
        if is_gateway && seeds(&given).any(|seed| seed == peer.to_string()) {
            return Err(format!(
                "{peer} is a seed, and a gateway cannot be one; expected: another machine"
            ));
        }
        let at = |port| Some(SocketAddr::new(peer.ip(), port).to_string());
        let mut lines = String::new();
        for (key, value) in [
            ("role", role.map(str::to_owned)),
            ("client_addr", at(CLIENT_PORT)),
            ("api_addr", at(API_PORT)),
            ("peer_addr", at(peer.port())),
        ] {
            if let Some(value) = value.filter(|_| !given.contains_key(key)) {
                lines.push_str(&format!("{key} = \"{value}\"\n"));
            }
        }
        if !lines.is_empty() {
            lines = format!("# Added for this machine by `roomcast install`.\n{lines}\n");
        }
        Ok(match is_gateway {
            true => lines + &without(input, "data_dir"),
            false => lines + input,
        })
    }

    fn peer_address(&self, given: &Table, previous: &Table) -> Result<SocketAddr, String> {
        if let Some(own) = text(given, "peer_addr") {
            return match (own.parse::<SocketAddr>(), self.address) {
                (Ok(own), None) => Ok(own),
                (Ok(own), Some(flag)) if flag == own.ip() => Ok(own),
                (Ok(_), _) => Err(format!("flag --address conflicts with peer_addr {own}")),
                (Err(_), _) => Err(format!("peer_addr is `{own}`; expected: IP:PORT")),
            };
        }
        let seeds: Result<Vec<SocketAddr>, _> = seeds(given).map(str::parse).collect();
        let Some(seeds) = seeds.ok().filter(|seeds| !seeds.is_empty()) else {
            return Err(
                "cannot choose this machine's address; expected: the node.toml of \
                `roomcast init`, whose seeds are IP:PORT, or a file with peer_addr"
                    .to_owned(),
            );
        };
        if let Some(ip) = self.address {
            let seed = seeds.iter().find(|seed| seed.ip() == ip).copied();
            return match (self.is_local)(ip) {
                true => Ok(seed.unwrap_or(SocketAddr::new(ip, PEER_PORT))),
                false => Err(format!("flag --address {ip} is not this machine's address")),
            };
        }
        let is_local = |address: &SocketAddr| (self.is_local)(address.ip());
        let previous = text(previous, "peer_addr").and_then(|text| text.parse().ok());
        let own = Vec::from_iter(seeds.iter().copied().filter(is_local));
        match (own.as_slice(), previous.filter(is_local)) {
            ([only], _) => Ok(*only),
            (_, Some(previous)) => Ok(previous),
            ([], None) => Err(
                "no seed is an address of this machine; to add a further machine, \
                pass its address with --address IP"
                    .to_owned(),
            ),
            (_, None) => Err(
                "several seeds are addresses of this machine; choose one with --address IP"
                    .to_owned(),
            ),
        }
    }
}

/// The data directory that a configuration names.
pub(super) fn data_dir(config: &str) -> Option<String> {
    text(&toml::from_str(config).ok()?, "data_dir").map(str::to_owned)
}

fn text<'a>(table: &'a Table, key: &str) -> Option<&'a str> {
    table.get(key)?.as_str()
}

/// The seeds, which may be a list or a text with commas.
fn seeds(table: &Table) -> impl Iterator<Item = &str> {
    let list = table.get("seeds").and_then(toml::Value::as_array);
    let list = list.into_iter().flatten().filter_map(toml::Value::as_str);
    let entries = list
        .chain(text(table, "seeds"))
        .flat_map(|it| it.split(','));
    entries.map(str::trim).filter(|seed| !seed.is_empty())
}

/// Removes a top-level key and its value from a valid text.
fn without(input: &str, name: &str) -> String {
    let mut output = input.to_owned();
    if let Ok(table) = DeTable::parse(input)
        && let Some((key, value)) = table.get_ref().iter().find(|it| it.0.get_ref() == name)
    {
        output.replace_range(key.span().start..value.span().end, "");
    }
    output
}

#[cfg(test)]
mod tests {
    use super::*;

    const SHARED: &str = "seeds = ['10.0.0.1:5000', '10.0.0.2:5002']\ndata_dir = '/d' # why\n";

    /// The placement on a machine with these addresses, without flags.
    fn on<'a>(is_local: &'a dyn Fn(IpAddr) -> bool) -> Placement<'a> {
        Placement {
            address: None,
            role: None,
            previous: None,
            is_local,
        }
    }

    fn only(address: &str) -> impl Fn(IpAddr) -> bool {
        move |ip| ip.to_string() == address
    }

    #[test]
    fn a_seed_finds_its_address_and_its_installed_file_can_be_installed_again() {
        let second = only("10.0.0.2");
        let text = on(&second).apply(SHARED).unwrap();
        let lines = "client_addr = \"10.0.0.2:3000\"\napi_addr = \"10.0.0.2:4000\"\n\
            peer_addr = \"10.0.0.2:5002\"\n\n";
        assert!(text.ends_with(&format!("{lines}{SHARED}")), "{text}");
        assert_eq!(on(&second).apply(&text).unwrap(), text);
    }

    #[test]
    fn a_gateway_has_no_data_directory_and_remembers_its_flags() {
        let other = only("fd00::9");
        let mut first = on(&other);
        (first.address, first.role) = ("fd00::9".parse().ok(), Some("gateway"));
        let text = first.apply(SHARED).unwrap();
        assert!(text.contains("role = \"gateway\"\nclient_addr = \"[fd00::9]:3000\""));
        assert_eq!(data_dir(&text), None);
        let mut second = on(&other);
        second.previous = Some(&text);
        assert_eq!(second.apply(SHARED).unwrap(), text);
    }

    #[test]
    fn an_unclear_address_is_an_error() {
        let first = only("10.0.0.1");
        let (mut foreign, mut gateway) = (on(&first), on(&first));
        foreign.address = "10.0.0.2".parse().ok();
        gateway.role = Some("gateway");
        for (placement, input, expected) in [
            (on(&|_| false), SHARED, "no seed is"),
            (on(&|_| true), SHARED, "several seeds"),
            (foreign, SHARED, "not this machine's"),
            (gateway, SHARED, "is a seed"),
            (
                on(&first),
                "seeds = ['node1:5000']",
                "a file with peer_addr",
            ),
            (on(&first), "['/']\nlobby = 'join'", "the node.toml of"),
            (on(&first), "zone = 'a'\nsecret = hunter2", "line 2"),
        ] {
            let error = placement.apply(input).unwrap_err();
            assert!(error.contains(expected), "{error}");
            assert!(!error.contains("hunter2"), "{error}");
        }
    }
}
