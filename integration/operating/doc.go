// Package operating tests a year of self-hosting with real Postfix, Dovecot, PostgreSQL and tcpdump: certificates for
// tasks from Pebble, a tool beside a task, and the manual's recipe for one table. Reboots are in integration/systemd.
//
//	make engine && go test ./integration/operating -run .
package operating
