package images

import (
	"context"
	"slices"
)

// makeMail makes an image of servers that negotiate TLS themselves. Dovecot wants all its programs to exist.
func makeMail(ctx context.Context, b *Builder, tarPath string) error {
	return b.makeDebian(ctx, "mail", tarPath, debian{
		packages: []string{"busybox", "postfix", "dovecot-imapd", "postgresql", "tcpdump", "netbase", "util-linux"},
		shell:    true,
		programs: slices.Concat(postfixPrograms, postgresPrograms, []string{
			"/usr/lib/postfix/sbin/tlsmgr", "/usr/lib/postgresql/*/bin/pg_ctl", "/usr/lib/postgresql/*/bin/pg_dump",
			"/usr/sbin/dovecot", "/usr/bin/doveconf", "/usr/lib/dovecot/anvil", "/usr/lib/dovecot/auth",
			"/usr/lib/dovecot/config", "/usr/lib/dovecot/imap", "/usr/lib/dovecot/imap-login", "/usr/lib/dovecot/log",
			"/usr/lib/dovecot/stats", "/usr/lib/dovecot/modules/libssl_iostream_openssl.so", "/usr/bin/tcpdump",
			"/usr/bin/setpriv",
		}),
		keep:     slices.Concat(postgresFiles, []string{"/etc/services", "/usr/lib/dovecot/[^m]*"}),
		commands: []string{"chown", "mkdir", "netstat", "wget"},
		add: map[string]string{
			"/etc/passwd": passwd + "postfix:x:101:101::/var/spool/postfix:/sbin/nologin\n" +
				"dovecot:x:103:103::/:/sbin/nologin\ndovenull:x:104:104::/:/sbin/nologin\n" +
				"tcpdump:x:105:105::/:/sbin/nologin\n",
			"/etc/group": groups + "postfix:x:101:\npostdrop:x:102:\ndovecot:x:103:\ndovenull:x:104:\ntcpdump:x:105:\n",

			"/etc/postfix/master.cf":    postfixServices + "tlsmgr unix - - n 1000 1 tlsmgr\n",
			"/etc/postfix/main.cf":      postfixWithTLS,
			"/etc/dovecot/dovecot.conf": dovecotWithTLS,
			"/postfix":                  postfixScript,
			"/dovecot":                  "mkdir -p /run/dovecot /var/lib/dovecot; exec /usr/sbin/dovecot -F\n",
			"/tmp/":                     "",
		},
	})
}

// postfixWithTLS reads its key and its chain from one file.
const postfixWithTLS = `
compatibility_level = 3.6
myhostname = mail.example.org
maillog_file = /dev/stdout
inet_protocols = ipv4
alias_maps =
mydestination = example.org
local_recipient_maps =
local_transport = discard
smtpd_peername_lookup = no
smtpd_tls_security_level = may
smtpd_tls_chain_files = /run/secrets/tls
`

// dovecotWithTLS reads them from two.
const dovecotWithTLS = `
protocols = imap
listen = *
log_path = /dev/stderr
ssl_cert = </tls/mail.crt
ssl_key = </tls/mail.key
passdb {
  driver = static
  args = password=sesame
}
`
