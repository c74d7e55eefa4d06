#!/busybox/busybox sh
# shellcheck shell=sh
# Process 1 of the guest. With an argument, it is the service that runs the command under systemd.
run_command() {
    set +e
    { /usr/bin/bash /command < /dev/null 2>&1; echo $? > /code; } | /busybox/cat > "$(echo /dev/vport*p1)" &
    until [ -s /code ]; do sleep 1; done
    sleep 1
    echo "guest: code $(cat /code)" > /dev/console
    /busybox/poweroff -f
}
[ "${1:-}" != command ] || run_command

/busybox/busybox --install -s /busybox
export PATH=/busybox
set -e
mount -t proc proc /proc
mount -t sysfs sys /sys
mount -t devtmpfs dev /dev
mkdir /dev/shm
ln -s /proc/self/fd /dev/fd
for each in /dev/shm /tmp /var/tmp; do mount -t tmpfs tmp $each; done
mount -t cgroup2 cgroup /sys/fs/cgroup
while read -r each; do insmod "/modules/$each.ko"; done </modules/basic
while read -r tag folder; do
    mkdir -p "$folder"
    mount -t 9p -o ro,trans=virtio,cache=loose,msize=512000 "$tag" "$folder"
done </shares
hostname guest
ip link set lo up
if [ -e /rdma.sh ]; then
    while read -r each; do insmod "/modules/$each.ko"; done </modules/rdma
    # shellcheck source=tests/guest/rdma.sh
    . /rdma.sh
fi
[ -e /etc/systemd ] || run_command

# systemd sees none of the host's units.
export SYSTEMD_UNIT_PATH=/etc/systemd/system:/run/systemd/transient SYSTEMD_GENERATOR_PATH=/none SYSTEMD_ENVIRONMENT_GENERATOR_PATH=/none
cd /etc/systemd/system
for each in sysinit basic; do echo '[Unit]' > $each.target; done
printf '%s\n' '[Service]' 'ExecStart=/init command' StandardOutput=null > command.service
: > /etc/machine-id
exec /usr/lib/systemd/systemd --unit=command.service --log-target=console
