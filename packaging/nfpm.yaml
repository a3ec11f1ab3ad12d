# Packages for Debian, Red Hat and Alpine; packaging/build makes them. What is in target/packaging/files, the program
# prints of itself.
name: swim
arch: ${ARCH}
version: ${VERSION}
release: "1"
section: net
maintainer: The swim maintainers <swim@example.org>
vendor: The swim maintainers
license: MIT OR Apache-2.0
description: |
  Cluster membership: which nodes are alive, which failed, which left
  Each host runs one node. It knows all others within a second or two, notices
  when one fails, and carries events, questions and small values between them.
  .
  Nothing starts before there is a key. The first host makes it, the others get
  a copy:
  .
    sudo -u swim swim keygen /etc/swim/cluster.key
    sudo systemctl enable --now swim
umask: 0o022
contents:
  - { src: target/packaging/files/swim, dst: /usr/bin/swim, file_info: { mode: 0755 } }
  - { src: target/packaging/files/swim.1.gz, dst: /usr/share/man/man1/swim.1.gz }
  - { src: target/packaging/files/swim.bash, dst: /usr/share/bash-completion/completions/swim }
  - { src: target/packaging/files/swim.fish, dst: /usr/share/fish/vendor_completions.d/swim.fish }
  - { src: target/packaging/files/swim.zsh, dst: /usr/share/zsh/vendor-completions/_swim, packager: deb }
  - { src: target/packaging/files/swim.zsh, dst: /usr/share/zsh/site-functions/_swim, packager: rpm }
  - { src: target/packaging/files/swim.zsh, dst: /usr/share/zsh/site-functions/_swim, packager: apk }
  - { src: target/packaging/files/swim.toml, dst: /usr/share/doc/swim/examples/swim.toml }
  - { src: packaging/systemd/swim.toml, dst: /etc/swim/swim.toml, type: config|noreplace }
  - { src: packaging/systemd/swim.service, dst: /usr/lib/systemd/system/swim.service }
  - { src: packaging/systemd/swim.sysusers, dst: /usr/lib/sysusers.d/swim.conf }
  - { src: packaging/openrc/swim, dst: /etc/init.d/swim, file_info: { mode: 0755 }, packager: apk }
  - { src: LICENSE-MIT, dst: /usr/share/doc/swim/copyright }
  - { src: target/packaging/files/notices, dst: /usr/share/doc/swim/notices }
  - { src: target/packaging/files/changelog.gz, dst: /usr/share/doc/swim/changelog.gz }
  - { src: target/packaging/files/changelog.Debian.gz, dst: /usr/share/doc/swim/changelog.Debian.gz, packager: deb }
overrides:
  deb: { depends: [systemd-standalone-sysusers | systemd] }
  rpm: { depends: [/usr/bin/systemd-sysusers] }
scripts:
  postinstall: packaging/scripts/postinstall
  preremove: packaging/scripts/preremove
# After an upgrade, apk calls no postinstall.
apk: { scripts: { postupgrade: packaging/scripts/postinstall } }
