#!/bin/sh
# Unpacks a Debian with systemd, Docker and rpm into the folder $1/root. Runs in a mount
# namespace of its own: nothing stays mounted, and nothing is installed here.
set -eu
cd "$1"
apt-get download -q debootstrap || { apt-get update -qq && apt-get download -q debootstrap; }
dpkg-deb -x debootstrap_*.deb tool
DEBOOTSTRAP_DIR=$PWD/tool/usr/share/debootstrap sh tool/usr/sbin/debootstrap --variant=minbase --include=systemd,dbus,udev trixie root
mount --rbind /dev root/dev
mount -t proc proc root/proc
printf '#!/bin/sh\nexit 101\n' >root/usr/sbin/policy-rc.d # starts no service
chmod 755 root/usr/sbin/policy-rc.d
chroot root env DEBIAN_FRONTEND=noninteractive apt-get install -qq --no-install-recommends docker.io docker-cli docker-compose iproute2 nftables nodejs socat \
	busybox rpm librc1t64 libeinfo1
# OpenRC is only unpacked, for the machines that boot with it.
chroot root sh -ec 'cd /opt && apt-get download -qq openrc && dpkg-deb -x openrc_*.deb openrc && rm openrc_*.deb'
chroot root systemctl --quiet disable docker.service docker.socket containerd.service # tests start them
rm -r tool debootstrap_*.deb root/usr/sbin/policy-rc.d root/var/lib/apt/lists root/var/cache/apt
mkdir -p root/var/cache/apt/archives/partial root/var/lib/apt/lists/partial
