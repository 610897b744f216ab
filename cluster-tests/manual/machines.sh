# Machines for a page that deploys a cluster. Each has its own network, processes, /etc and /var/lib, and runs systemd as process 1.
# The page's shell is the operator's workstation, with the address 10.0.0.1. `ssh` and `scp` stand in for the real programs.

MACHINES=$PWD/machines
declare -A machine_pids

# The directory of this shell's cgroup. systemd needs a cgroup of its own, so each machine gets a child.
own_cgroup() {
  echo "$(findmnt --first-only --noheadings --types cgroup2 --output TARGET)$(sed -n 's/^0:://p' /proc/self/cgroup)"
}

# start_network: creates the private network. Exits with 77, which means unsupported, if machines cannot run here.
start_network() {
  # Only loopback exists in the page's own network namespace. Any other network must stay as it is.
  if ((EUID != 0)) || [ "$(ip -o link show up | wc -l)" != 1 ] || [ ! -w "$(own_cgroup)/cgroup.procs" ]; then
    echo "machines need root, a network namespace and a writable cgroup2"
    exit 77
  fi
  trap stop_machines EXIT
  mkdir "$MACHINES"
  ip link add private type bridge
  ip address add 10.0.0.1/24 dev private
  ip link set private up
}

# start_machine IP: boots a machine. It keeps the files of an earlier boot.
start_machine() {
  local folder=$MACHINES/$1 cgroup link=to$RANDOM
  cgroup=$(own_cgroup)/roomcast-manual-$$-$1
  mkdir -p "$cgroup" "$folder"/{etc,etc-work,home,bin,lib,log}
  (
    echo $BASHPID > "$cgroup/cgroup.procs"
    exec unshare --net --mount --pid --uts --ipc --cgroup --kill-child bash "$REPOSITORY/cluster-tests/manual/boot.sh" "$folder"
  ) >> "$folder/boot.log" 2>&1 &
  machine_pids[$1]=$(eventually pgrep --parent $! --exact systemd)
  ip link add "$link" master private up type veth peer name eth0 netns "${machine_pids[$1]}"
  ssh "$1" "ip link set lo up && ip address add $1/24 dev eth0 && ip link set eth0 up"
  eventually ssh "$1" systemctl is-active --quiet multi-user.target
}

# cut_power IP: ends all processes of a machine at once.
cut_power() {
  kill -KILL "${machine_pids[$1]}"
  eventually test ! -e "/proc/${machine_pids[$1]}"
  unset "machine_pids[$1]"
  eventually find "$(own_cgroup)/roomcast-manual-$$-$1" -type d -delete
}

stop_machines() {
  local ip
  for ip in "${!machine_pids[@]}"; do cut_power "$ip"; done
}

# ssh IP WORD...: runs a command line in the machine's home directory, as root.
ssh() {
  nsenter --target "${machine_pids[$1]:?no such machine}" --all \
    env -i HOME=/root PATH=/usr/local/bin:/usr/bin:/usr/sbin bash -c "sudo() { \"\$@\"; }; cd; ${*:2}"
}

# scp FILE... IP:  copies files into the machine's home directory.
scp() {
  local to=${*: -1}
  cp "${@:1:$#-1}" "$MACHINES/${to%:}/home/"
}

# with_hosts COMMAND...: runs a program for which $MACHINES/hosts replaces /etc/hosts.
with_hosts() {
  unshare --mount sh -c 'mount --bind "$0" /etc/hosts && exec "$@"' "$MACHINES/hosts" "$@"
}
