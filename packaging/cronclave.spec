# `packaging/rpm.sh` builds it, of files that are there.
%global debug_package %{nil}
%global _build_id_links none
%global __os_install_post %{nil}

Name:           cronclave
Version:        %{of}
Release:        1
Summary:        Highly available cron
License:        Apache-2.0
Group:          System/Daemons
Packager:       Cronclave <cronclave@users.noreply.github.com>
Requires(pre):  shadow-utils

%description
Three or five servers form a cluster, elect a leader, and run every job at its
time on the right machines, through crashes, partitions and restarts. It reads
Dkron's configuration and answers Dkron's REST API.

%install
install -Dm 755 %{binary} %{buildroot}/usr/bin/cronclave
install -Dm 755 %{rehearse} %{buildroot}/usr/bin/cronclave-rehearse
install -Dm 755 %{source}/prepare-home.sh %{buildroot}/usr/libexec/cronclave/prepare-home
install -Dm 640 %{source}/cronclave.yml %{buildroot}/etc/cronclave/cronclave.yml
install -Dm 644 %{source}/cronclave.service %{buildroot}/usr/lib/systemd/system/cronclave.service
install -Dm 644 %{source}/root.conf %{buildroot}/usr/share/doc/cronclave/root.conf
install -Dm 644 %{made}/NEWS.gz %{buildroot}/usr/share/doc/cronclave/NEWS.gz
install -Dm 644 -t %{buildroot}/usr/share/man/man1 %{made}/man/*
install -Dm 644 %{made}/bash %{buildroot}/usr/share/bash-completion/completions/cronclave
install -Dm 644 %{made}/zsh %{buildroot}/usr/share/zsh/site-functions/_cronclave
install -Dm 644 %{made}/fish %{buildroot}/usr/share/fish/vendor_completions.d/cronclave.fish

%pre
getent group cronclave > /dev/null || groupadd -r cronclave
getent passwd cronclave > /dev/null ||
    useradd -r -g cronclave -d /var/lib/cronclave-home -s /sbin/nologin -c "Highly available cron" cronclave
exit 0

# Nothing starts by itself: a server that starts alone may found a cluster of its own.
%post
/usr/libexec/cronclave/prepare-home || :
systemctl daemon-reload > /dev/null 2>&1 || :

%preun
if [ "$1" = 0 ]; then
    systemctl disable --now cronclave.service > /dev/null 2>&1 || :
fi

# Versions before 0.5.0 die of the signal for a restart. A stop lets them wait for their runs.
%triggerun -- cronclave < 0.5.0
if systemctl is-active -q cronclave.service > /dev/null 2>&1; then
    systemctl stop cronclave.service > /dev/null 2>&1 || :
    systemctl start cronclave.service > /dev/null 2>&1 || :
fi

# A newer package restarts the node. What jobs and runs there are stays in /var/lib/cronclave.
%postun
systemctl daemon-reload > /dev/null 2>&1 || :
if [ "$1" -ge 1 ]; then
    systemctl try-restart cronclave.service > /dev/null 2>&1 || :
fi

%files
/usr/bin/cronclave
/usr/bin/cronclave-rehearse
/usr/libexec/cronclave
%dir %attr(750, root, cronclave) /etc/cronclave
%config(missingok, noreplace) %attr(640, root, cronclave) /etc/cronclave/cronclave.yml
/usr/lib/systemd/system/cronclave.service
%doc /usr/share/doc/cronclave
/usr/share/man/man1/*
/usr/share/bash-completion/completions/cronclave
/usr/share/zsh/site-functions/_cronclave
/usr/share/fish/vendor_completions.d/cronclave.fish

%changelog
* %{day} Cronclave <cronclave@users.noreply.github.com> - %{of}-1
- What is new stands in /usr/share/doc/cronclave/NEWS.gz.
