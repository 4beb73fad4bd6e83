#!/bin/sh
# Becomes process 1 of a Debian: $1 is its root, which stays as it is; $2 a folder for what
# it writes; $3 systemd or openrc. Each further argument, FILE=PATH, shows the file or folder at
# that path. Runs in namespaces of its own.
set -eu
lower=$1 here=$2 manager=$3
shift 3
mkdir -p "$here/upper" "$here/work" "$here/root" "$here/docker"
mount --make-rprivate /
mount -t overlay -o "lowerdir=$lower,upperdir=$here/upper,workdir=$here/work" overlay "$here/root"
cd "$here/root"
mount -t proc proc proc
mount --bind proc/sys proc/sys # the kernel's settings are those of the machine that tests run on
mount -o remount,bind,ro proc/sys
mount --bind proc/sys/net proc/sys/net # but these are the host's own
mount -o remount,bind,rw proc/sys/net
mount -t sysfs -o ro sysfs sys
mount -t cgroup2 cgroup2 sys/fs/cgroup
mount -t tmpfs -o mode=755 tmpfs run
mount -t tmpfs tmpfs tmp
mount -t tmpfs -o mode=755 tmpfs dev
for name in null zero full random urandom tty; do
	: >dev/$name
	mount --bind /dev/$name dev/$name
done
mkdir dev/pts dev/shm
mount -t devpts -o newinstance,ptmxmode=0666,mode=620,gid=5 devpts dev/pts
ln -s pts/ptmx dev/ptmx
ln -s /proc/self/fd dev/fd
for shown in "$@"; do
	if [ -d "${shown%%=*}" ]; then mkdir -p ".${shown#*=}"; else : >".${shown#*=}"; fi
	mount --bind "${shown%%=*}" ".${shown#*=}"
done
mkdir -p var/lib/docker
mount --bind "$here/docker" var/lib/docker # Docker's own layers need another file system below
init='/lib/systemd/systemd --log-target=console'
if [ "$manager" = openrc ]; then
	init='/usr/bin/busybox init'
	if [ ! -e etc/inittab ]; then # the first boot
		cp -a opt/openrc/. .
		rm -rf usr/bin/systemctl usr/bin/journalctl usr/bin/systemd* etc/init.d/* etc/runlevels
		mkdir -p etc/insserv.conf.d etc/runlevels/sysinit etc/runlevels/boot etc/runlevels/default
		ln -sf busybox usr/bin/sh
		# Debian's BusyBox lacks the addgroup of Alpine's.
		rm -f usr/sbin/addgroup
		printf '#!/bin/sh\n[ "$1" = -S ] && exec groupadd --system "$2"\n' >usr/sbin/addgroup
		chmod +x usr/sbin/addgroup
		: >etc/insserv.conf
		for service in localmount bootmisc; do # Alpine's; here they have nothing to do
			printf '#!/sbin/openrc-run\nstart() { :; }\n' >etc/init.d/$service
			chmod +x etc/init.d/$service
		done
		printf '%s\n' '::sysinit:/sbin/openrc sysinit' '::sysinit:/sbin/openrc boot' '::wait:/sbin/openrc default' '::wait:touch /run/booted' >etc/inittab
		echo 'rc_sys=lxc' >etc/rc.conf # leave the kernel alone
	fi
fi
mkdir -p old
pivot_root . old
exec env -i container=tests PATH=/usr/sbin:/usr/bin:/sbin:/bin sh -c "umount -l /old && exec $init"
