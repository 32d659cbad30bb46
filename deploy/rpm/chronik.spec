# deploy/rpm/build provides the files. As on Debian, the package neither starts nor restarts the broker.
# The binary must stay identical to that of the other release files.
%global __os_install_post %{nil}
%global _build_id_links none

Name: chronik
Version: %{chronik_version}
Release: 1
Summary: Kafka-compatible broker
License: Apache-2.0
Requires(pre): /usr/sbin/useradd
Recommends: ca-certificates, /usr/bin/curl

%description
One shard per CPU core, on io_uring or epoll; every acknowledged record is on disk.
It runs as a single node or as a cluster.

%install
cp -a %{_topdir}/files/. %{buildroot}

%pre
getent group chronik >/dev/null || groupadd --system chronik
getent passwd chronik >/dev/null ||
    useradd --system --gid chronik --home-dir /var/lib/chronik --shell /sbin/nologin --comment "Chronik broker" chronik

%post
[ ! -d /run/systemd/system ] || systemctl daemon-reload

%preun
# The argument is the number of versions that remain, so an upgrade lets the broker run.
[ "$1" != 0 ] || [ ! -d /run/systemd/system ] || systemctl disable --now chronik

%postun
[ ! -d /run/systemd/system ] || systemctl daemon-reload

%files
%dir /etc/chronik
%config(noreplace) /etc/chronik/chronik.toml
/usr/bin/*
/usr/lib/systemd/system/chronik.service
/usr/share/bash-completion/completions/*
/usr/share/doc/chronik
/usr/share/fish/vendor_completions.d/*
/usr/share/man/man1/*
/usr/share/zsh/site-functions/*
