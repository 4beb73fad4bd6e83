#!/bin/sh
# Runs containerd, kube-proxy and the kubelet on a Debian. $1 is the name of a control group
# for all pods, $2 the node's name, $3 its address.
set -eu
[ ! -e /etc/before-kubelet.sh ] || sh -e /etc/before-kubelet.sh # a test changes the disk while the node is off
# The kubelet sets these for the whole kernel. It sets files instead.
mkdir /run/settings
for name in vm/overcommit_memory kernel/panic kernel/panic_on_oops; do
	file=/run/settings/${name#*/}
	cat /proc/sys/$name >$file
	mount --bind $file /proc/sys/$name
done
# Where the controllers are those of version 1, systemd has none of them, and pods want
# some. So these two see another /sys/fs/cgroup than systemd.
controllers=$(sed -n 's/^[1-9][0-9]*:\([a-z]*\):.*/\1/p' /proc/self/cgroup)
if [ -n "$controllers" ]; then
	mount -t tmpfs -o mode=755 tmpfs /sys/fs/cgroup
	for c in $controllers; do
		mkdir "/sys/fs/cgroup/$c"
		mount -t cgroup -o "$c" cgroup "/sys/fs/cgroup/$c"
		mkdir -p "/sys/fs/cgroup/$c/$1"
	done
else
	# systemd hands down only the controllers that its units use. It can't take back those
	# that the pods' group hands down too.
	mkdir -p "/sys/fs/cgroup/$1"
	for dir in /sys/fs/cgroup "/sys/fs/cgroup/$1"; do
		sed 's/[a-z_]\+/+&/g' "$dir/cgroup.controllers" >"$dir/cgroup.subtree_control"
	done
fi
# A pod with a user namespace may mount proc and sysfs only if the node has them somewhere with
# nothing mounted on top. The IDs of its volumes are mapped, which an overlay does not allow.
mkdir -p /run/whole/proc /run/whole/sys /var/lib/docker/kubelet /var/lib/kubelet
mount -t proc proc /run/whole/proc
mount -t sysfs -o ro sysfs /run/whole/sys
mount --bind /var/lib/docker/kubelet /var/lib/kubelet
mount --make-rshared / # as on any machine with systemd: pods see what is mounted later
containerd --config /etc/containerd.toml &
until ctr version >/dev/null 2>&1; do
	kill -0 $!
	sleep 0.1
done
ctr --namespace k8s.io images import /etc/pause.tar
echo 1 >/proc/sys/net/ipv4/ip_forward
nft flush ruleset # of before a loss of power
kube-proxy --kubeconfig /etc/admin.conf --hostname-override "$2" --proxy-mode nftables --conntrack-max-per-core 0 &
# The program's own rules need a kernel with nft_queue, which is not everywhere.
iptables --insert FORWARD --match conntrack --ctstate NEW --jump NFQUEUE --queue-num 100
KUBECONFIG=/etc/admin.conf kube-network-policies &
exec kubelet --config /etc/kubelet.yaml --kubeconfig /etc/kubelet.conf --hostname-override "$2" --node-ip "$3"
