// Package manual runs the commands of the README and of docs/tutorial.md as a reader would: on machines without a
// container engine, as an ordinary account that may use sudo, with an empty home directory.
//
// The page is the test:
//
//   - A block fenced as sh runs on each machine that the paragraph before it names in bold (**node1**, **laptop**), and
//     every command has to succeed. The working directory and PATH carry over to the next block. Machine N has the
//     address 192.0.2.N, and the account ada.
//   - A block fenced as text is the whole output of the block before it. "…" stands for any text within a line, or by
//     itself for any lines. White space, IDs, versions, measured values, the CA's name, and which node leads, has the
//     database or is down may differ. Commands that only read are repeated until they print it.
//   - "<!-- test: switch off the node of SERVICE -->" cuts a machine's power, and "switch it on" boots it.
//   - "<!-- test: point DOMAIN at the nodes -->" stands for the reader's DNS records.
//   - Indented blocks do not run.
//
// TestTrixieQuickStart follows the README again, on servers with Debian 13, systemd, and Docker or Podman. It needs
// scripts/test/trixie.sh.
//
// The machines have no internet, so this differs from what a reader does:
//
//   - The release is already in ~/dist, on the laptop and on the machine that joins without ssh.
//   - A mirror of Docker Hub serves the images that the pages name (registry_test.go). They are Debian's builds of the
//     same programs, so the test does not show that Docker Hub's own images work.
//   - The CA is Pebble instead of Let's Encrypt (internet_test.go). Pointing the domain also runs the one command that
//     is not on the page, `swarm update --acme-directory`. Pebble validates at the nodes' ports 80 and 443, and curl
//     verifies the certificate. The domain is in the laptop's /etc/hosts.
//   - s3.example.com is rclone's S3 server, behind HTTPS. The machines trust its certificate, and Pebble's root.
//   - The test fills in what a reader would: YOUR-BUCKET, YOUR-KEY-ID, YOUR-SECRET-KEY, and the join token and snapshot
//     ID that were printed last. Nothing else in a command is replaced.
package manual
