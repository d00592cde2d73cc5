// Package firewalls tests nodes behind firewalls, NATs and proxies.
//
// The manual's commands for firewalld (docs/reference/firewalls.md), and for AppArmor, SELinux and Podman
// (docs/reference/rootless.md), are tested separately: `make vm-lsm` runs them in a virtual machine with Debian 13.
// scripts/vm/lib.sh finds them by their text, in indented blocks or between backticks.
package firewalls
