package images

import (
	"context"
	"slices"
)

// makeServers makes an image of Postfix, Node.js and Prometheus's exporter for machines.
func makeServers(ctx context.Context, b *Builder, tarPath string) error {
	return b.makeDebian(ctx, "servers", tarPath, debian{
		packages: []string{"busybox", "postfix", "nodejs", "prometheus-node-exporter"},
		shell:    true,
		programs: slices.Concat(postfixPrograms,
			[]string{"/usr/sbin/smtp-source", "/usr/bin/node", "/usr/bin/prometheus-node-exporter"}),
		keep: []string{
			"/usr/share/nodejs/acorn*/dist", "/usr/share/nodejs/cjs-module-lexer", "/usr/share/nodejs/undici/*.js",
			"/etc/services",
		},
		commands: []string{"chown", "mkdir"},
		add: map[string]string{
			"/etc/passwd":            passwd + "postfix:x:101:101::/var/spool/postfix:/sbin/nologin\n",
			"/etc/group":             groups + "postfix:x:101:\npostdrop:x:102:\n",
			"/etc/postfix/master.cf": postfixServices,
			"/postfix":               postfixScript,
			"/tmp/":                  "",
		},
	})
}

// makeNameServers makes an image of dnsmasq, Knot and Unbound, and of getent for look-ups through the C library.
func makeNameServers(ctx context.Context, b *Builder, tarPath string) error {
	return b.makeDebian(ctx, "nameservers", tarPath, debian{
		packages: []string{"busybox", "dnsmasq-base", "knot", "unbound", "libc-bin"},
		shell:    true,
		programs: []string{"/usr/sbin/dnsmasq", "/usr/sbin/knotd", "/usr/sbin/unbound", "/usr/bin/getent"},
		add:      map[string]string{"/tmp/": ""},
	})
}

var postfixPrograms = []string{
	"/usr/lib/postfix/sbin/master", "/usr/lib/postfix/sbin/smtpd", "/usr/lib/postfix/sbin/cleanup",
	"/usr/lib/postfix/sbin/qmgr", "/usr/lib/postfix/sbin/trivial-rewrite", "/usr/lib/postfix/sbin/discard",
	"/usr/lib/postfix/sbin/bounce", "/usr/lib/postfix/sbin/postlogd", "/usr/lib/postfix/sbin/proxymap",
}

// postfixServices are those that receive mail and discard it.
const postfixServices = `
smtp     inet       n - n -   - smtpd
cleanup  unix       n - n -   0 cleanup
qmgr     unix       n - n 300 1 qmgr
rewrite  unix       - - n -   - trivial-rewrite
proxymap unix       - - n -   - proxymap
discard  unix       - - n -   - discard
bounce   unix       - - n -   0 bounce
defer    unix       - - n -   0 bounce
trace    unix       - - n -   0 bounce
postlog  unix-dgram n - n -   1 postlogd
`

// postfixScript makes the directories that Debian's package makes when it is installed, and runs Postfix.
const postfixScript = `set -e
mkdir -p /var/lib/postfix /var/spool/postfix
cd /var/spool/postfix
queues='active bounce corrupt defer deferred flush hold incoming private public trace'
mkdir -p pid $queues
chown postfix /var/lib/postfix $queues
exec /usr/lib/postfix/sbin/master -i
`
