# shellcheck shell=sh
# Part of the guest's start: two Soft-RoCE cards on the ends of one wire.
# Soft-RoCE of Linux 6.1 knows no namespaces. The rules send packets between two local addresses over the wire.
/usr/bin/ip -batch - <<NET
link add card0 mtu 4200 type veth peer name card1 mtu 4200
address add 10.77.0.1/24 dev card0
address add 10.77.0.2/24 dev card1
link set card0 up
link set card1 up
route add default dev card0 table 10
route add default dev card1 table 11
rule add pref 10 iif lo from 10.77.0.1 to 10.77.0.2 lookup 10
rule add pref 11 iif lo from 10.77.0.2 to 10.77.0.1 lookup 11
rule add pref 20 lookup local
rule del pref 0
NET
echo 1 >/proc/sys/net/ipv4/conf/all/accept_local
for n in 0 1; do /usr/bin/rdma link add rxe$n type rxe netdev card$n; done
chmod 666 /dev/infiniband/*
# shellcheck disable=SC3045
ulimit -l unlimited
# libfabric reads all of this file at each start, which takes seconds under emulation.
mount --bind /dev/null /proc/kallsyms
