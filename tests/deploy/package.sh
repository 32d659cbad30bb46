#!/usr/bin/env bash
# The Debian and RPM packages: made from a binary, installed, configured, started by a real systemd, upgraded and removed.
#
#   tests/deploy/package.sh BINARY
#
# All of that happens in a container whose files are a throwaway layer above those of this machine. Needs root, overlayfs and
# Debian; exits with 77 elsewhere. Installs systemd-container when missing.
set -u
here=$(cd "$(dirname "$0")" && pwd)

# What runs in the container, with the package in /root/new.deb.
inside() {
    . /root/lib.sh
    export CHRONIK_BOOTSTRAP_SERVER=localhost:9092
    pid() { systemctl show --property MainPID --value chronik; }
    serves() {
        for _ in $(seq 1200); do
            curl -fsS localhost:9092/health/ready >"$out" 2>&1 && return
            sleep 0.1
        done
        journalctl -u chronik -n 20 >"$out" 2>&1
        wrong "the broker does not serve"
        summary "Debian package"
        exit 1
    }

    check "installing starts nothing"
    run dpkg -i /root/new.deb
    fails systemctl is-active chronik
    run getent passwd chronik

    check "completion and manual pages are where the shells and man look for them"
    run bash -c '. /usr/share/bash-completion/completions/chronik-server
        COMP_WORDS=(chronik-server topic cr) COMP_CWORD=2
        _chronik__server chronik-server cr topic
        echo "${COMPREPLY[*]}"'
    prints '^create$'
    run head -n 1 /usr/share/zsh/vendor-completions/_chronik-server
    prints '^#compdef chronik-server$'
    run grep -m 1 '^complete -c chronik-server' /usr/share/fish/vendor_completions.d/chronik-server.fish
    # Slim images tell dpkg to leave out manual pages, so they are taken from the package.
    run dpkg-deb --extract /root/new.deb /root/files
    run zcat /root/files/usr/share/man/man1/chronik-server{,-topic-create}.1.gz
    prints_count 2 '^\.TH CHRONIK-SERVER'
    run find /root/files/usr/share -type f ! -perm 644
    lacks .

    check "the configured broker runs as its own user"
    echo 'wal_budget_bytes = 67108864' >>/etc/chronik/chronik.toml
    run systemctl enable --now chronik
    serves
    run ps -o user= -p "$(pid)"
    prints '^chronik$'
    run chronik-server topic create orders
    run chronik-server produce orders <<<"a record"
    run stat -c '%U %a' /var/lib/chronik
    prints '^chronik 700$'

    check "an upgrade keeps the configuration and lets the broker run until it is restarted"
    local before
    before=$(pid)
    run dpkg -i /root/new.deb
    [ "$(pid)" = "$before" ] || wrong "it was restarted"
    run tail -n 1 /etc/chronik/chronik.toml
    prints '^wal_budget_bytes = 67108864$'
    run chronik-rolling-restart 'systemctl restart chronik' localhost:9092
    run chronik-server consume orders --from-beginning --until-end
    prints '^a record$'

    check "a restart fails with an invalid configuration, and otherwise ends when the broker serves"
    echo 'kafka_port = "x"' >>/etc/chronik/chronik.toml
    fails systemctl restart chronik
    sed -i '$d' /etc/chronik/chronik.toml
    run systemctl restart chronik
    run systemctl reload chronik
    run curl -fsS localhost:9092/health/ready

    check "data_dir in the file: the node stays with its records until they are moved, and so do the commands"
    local file=/etc/chronik/chronik.toml
    run chronik-server config check --this-host --config $file
    prints '^data_dir = "/var/lib/chronik"'
    run install -d -m 700 -o chronik -g chronik /nvme/chronik
    echo 'data_dir = "/nvme/chronik"' >>$file
    run chronik-rolling-restart 'systemctl restart chronik' localhost:9092
    run journalctl -u chronik
    prints 'keeps using /var/lib/chronik'
    run systemctl stop chronik
    run chronik-server inspect --config $file
    prints '^orders '
    run cp -a /var/lib/chronik/. /nvme/chronik/
    run find /var/lib/chronik -mindepth 1 -delete
    run systemctl start chronik
    serves
    run chronik-server produce orders <<<"another record"
    run chronik-server consume orders --from-beginning --until-end
    prints_count 2 ' record$'
    [ ! -e /var/lib/chronik/wal ] || wrong "the old folder is in use again"

    check "the broker waits for a disk that is mounted late, also if it could write below the mount point"
    run systemctl stop chronik
    run mv /nvme /disk
    run install -d -o chronik /nvme
    echo '/disk /nvme none bind,nofail' >>/etc/fstab
    run systemctl start --no-block chronik
    sleep 3
    run mount /nvme
    serves
    run chronik-server consume orders --from-beginning --until-end
    prints_count 2 ' record$'

    check "for a folder that the unit hides, the broker names the lines that help"
    run systemctl stop chronik
    run mv /nvme/chronik /home/records
    sed -i 's|/nvme/chronik|/home/records|' $file
    fails systemctl start chronik
    run sh -c 'until systemctl is-failed chronik; do sleep 0.1; done; journalctl --sync; journalctl -u chronik'
    mkdir /etc/systemd/system/chronik.service.d
    { echo '[Service]'; grep -Eo '(ProtectHome|ReadWritePaths)=[^`]*' "$out"; } >/etc/systemd/system/chronik.service.d/home.conf
    run systemctl daemon-reload
    run systemctl start chronik
    serves
    run chronik-server consume orders --from-beginning --until-end
    prints_count 2 ' record$'
    before=$(pid)

    check "removing stops the broker; purging deletes the configuration, and no record"
    run dpkg -r chronik
    [ ! -e "/proc/$before" ] && ! pgrep -x chronik-server >"$out" || wrong "the broker runs on"
    [ -s /etc/chronik/chronik.toml ] || wrong "the configuration is gone"
    [ ! -e /usr/share/bash-completion/completions/chronik-server ] || wrong "the completion is still there"
    run dpkg -P chronik
    [ ! -e /etc/chronik ] || wrong "/etc/chronik is still there"
    [ -d /home/records/wal ] && [ -d /var/lib/chronik ] || wrong "the records are gone"

    # This machine's RPM database is empty, so the dependencies are only listed.
    check "the RPM package installs a service, lets it run during an upgrade, and keeps its records"
    run userdel chronik
    run rpm --query --requires --package /root/new.rpm
    prints '^libc\.so\.6\(GLIBC_'
    run rpm --install --nodeps /root/new.rpm
    echo 'wal_budget_bytes = 67108864' >>$file
    run systemctl enable --now chronik
    run chronik-server topic create orders
    before=$(pid)
    run rpm --upgrade --nodeps --force /root/new.rpm
    [ "$(pid)" = "$before" ] && grep -q '^wal_budget' $file || wrong "it was restarted, or lost its configuration"
    run rpm --erase chronik
    [ ! -e "/proc/$before" ] && [ -d /var/lib/chronik/wal ] || wrong "the broker runs on, or the records are gone"
    summary "Debian package"
}

if [ "${1:-}" = --inside ]; then
    inside >/root/result 2>&1
    exit
fi

. "$here/../clients/lib.sh"
binary=${1:?usage: package.sh BINARY}
if [ "$(id -u)" != 0 ] || ! command -v dpkg >/dev/null; then
    echo "the Debian package was NOT checked: that needs root and Debian"
    exit 77
fi
need systemd-nspawn systemd-container
need dpkg-shlibdeps dpkg-dev
need rpmbuild rpm
need strip binutils

work=$(mktemp -d)
clean() {
    umount "$work/root" 2>/dev/null
    rm -rf --one-file-system "$work" "$out"
}
trap clean EXIT
mkdir "$work"/{upper,work,root}
if ! mount -t overlay overlay -o "lowerdir=/,upperdir=$work/upper,workdir=$work/work" "$work/root"; then
    echo "the Debian package was NOT checked: overlayfs is missing"
    exit 77
fi
package=$("$here/../../deploy/debian/build" "$binary" "$work") || exit 1
cp "$package" "$work/root/root/new.deb"
cp "$("$here/../../deploy/rpm/build" "$package" "$work")" "$work/root/root/new.rpm" || exit 1
cp "$here/../clients/lib.sh" "$here/../clients/install.sh" "$here/package.sh" "$work/root/root/"
# The container boots nothing else than this script.
cat >"$work/root/etc/systemd/system/checks.service" <<'END'
[Unit]
After=basic.target
SuccessAction=poweroff
FailureAction=poweroff
[Service]
Type=oneshot
Environment=HOME=/root
ExecStart=/root/package.sh --inside
END
cat >"$work/root/etc/systemd/system/checks.target" <<'END'
[Unit]
Requires=basic.target checks.service
END
timeout --foreground -k 5 600 systemd-nspawn --quiet --link-journal=no --register=no --keep-unit --private-network --console=pipe --boot \
    --directory "$work/root" systemd.unit=checks.target </dev/null >"$work/boot" 2>&1
cat "$work/upper/root/result" || { cat "$work/boot"; echo "error: the container did not start"; exit 1; }
grep -q '^Debian package: .* 0 failed$' "$work/upper/root/result"
