package images

import "context"

// makeRabbitMQ makes an image of RabbitMQ. As the official one, it keeps its data below /var/lib/rabbitmq, in a
// directory that is named after the host.
func makeRabbitMQ(ctx context.Context, b *Builder, tarPath string) error {
	return b.makeDebian(ctx, "rabbitmq", tarPath, debian{
		packages: []string{"busybox", "rabbitmq-server"},
		shell:    true,
		programs: []string{
			"/usr/lib/erlang/erts-*/bin/beam.smp", "/usr/lib/erlang/erts-*/bin/erlexec",
			"/usr/lib/erlang/erts-*/bin/erl_child_setup", "/usr/lib/erlang/erts-*/bin/epmd",
			"/usr/lib/erlang/erts-*/bin/inet_gethost", "/usr/lib/erlang/lib/crypto-*/priv/lib/crypto.so",
		},
		keep: []string{
			"/usr/lib/erlang/bin", "/usr/lib/erlang/releases", "/usr/lib/erlang/lib/*/ebin",
			"/usr/lib/erlang/lib/*/priv", "/usr/lib/erlang/erts-*/bin/erl", "/usr/lib/rabbitmq/lib",
		},
		commands: []string{"basename", "df", "dirname", "env", "grep", "id", "ls", "mkdir", "readlink", "sed", "uname"},
		add: map[string]string{
			"/var/lib/rabbitmq/": "", "/var/log/rabbitmq/": "", "/etc/rabbitmq/": "", "/tmp/": "",
			"/rabbitmq": rabbitMQScript,
		},
	})
}

// rabbitMQScript runs one of RabbitMQ's commands. Debian's own wrappers need an account that its package creates.
const rabbitMQScript = `export HOME=/var/lib/rabbitmq LANG=C.UTF-8 RABBITMQ_LOGS=-
export PATH=/usr/lib/erlang/bin:/usr/bin:/bin
export RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS='+sbwt none +sbwtdcpu none +sbwtdio none'
command=$1
shift
exec /usr/lib/rabbitmq/lib/*/sbin/"$command" "$@"
`
