# Process 1 of a machine of machines.sh, in its new namespaces. The argument is the folder with the machine's files.
# It hides everything that systemd or an installer could change on the real machine, and becomes systemd.

set -e
test $$ = 1
cd "$1"
mount -t proc proc /proc
mount --bind -o ro /proc/sys /proc/sys
mount -t sysfs -o ro sysfs /sys
mount -t cgroup2 cgroup2 /sys/fs/cgroup
mount -t overlay -o lowerdir=/etc,upperdir=etc,workdir=etc-work overlay /etc
mount --bind bin /usr/local/bin
mount --bind lib /var/lib
mount --bind log /var/log
mount --bind home /root
cd /
for folder in /run /dev; do mount -t tmpfs -o mode=755 tmpfs $folder; done
for folder in /tmp /var/tmp; do mount -t tmpfs tmpfs $folder; done
for device in null:3 zero:5 full:7 random:8 urandom:9; do mknod -m 666 "/dev/${device%:*}" c 1 "${device#*:}"; done
mknod -m 666 /dev/tty c 5 0
mkdir /dev/pts /dev/shm
# The unit of HAProxy mounts this path.
touch /dev/log
mount -t devpts -o newinstance devpts /dev/pts
ln -s pts/ptmx /dev/ptmx

# None of the real machine's units or generators runs. The targets are empty, and files replace the journal.
units=/etc/systemd/system
if [ ! -e /var/log/booted ]; then
  touch /var/log/booted
  rm -rf $units /etc/roomcast
  mkdir -p $units/service.d
  for target in sysinit basic multi-user network-online shutdown; do echo '[Unit]' > $units/$target.target; done
  printf '[Service]\nStandardOutput=append:/var/log/%%N.log\n' > $units/service.d/log.conf
  cp /lib/systemd/system/haproxy.service $units/
fi
exec setpriv --bounding-set=-sys_time,-sys_module,-sys_rawio,-sys_boot \
  env -i container=roomcast-manual SYSTEMD_UNIT_PATH=$units SYSTEMD_GENERATOR_PATH=/nonexistent \
  /lib/systemd/systemd --system --unit=multi-user.target --log-target=null --show-status=no
