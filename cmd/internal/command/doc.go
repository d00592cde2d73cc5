// Package command is what all commands share. A command is a function that takes a Program and returns a *cli.Command.
// The Program has the streams, and a client for the node that --host or --context names.
//
// Commands convert flags into the types of Docker's Engine API, send them with Docker's client or with package api,
// and print the responses in Docker's columns and formats. Commands, flags, defaults and exit codes are those of the
// docker command, so that habits and scripts still work.
//
// urfave/cli stops parsing flags at the first argument, and supports neither "-p8080:80" nor "-dq". args.go rewrites
// the command line first, so that it is parsed as Docker's is.
//
//	--host, --context  host.go, host_context.go; host_current.go: the current swarm; paths.go: the default sockets
//	ssh                host_ssh.go: one login carries all connections of a command, and ends with Program.Run;
//	                   host_login.go runs ssh; host_key.go remembers keys; host_stdio.go is the far end
//	several managers   host_failover.go; their port for users is in agent/apiserver/users_server.go
//	output             list.go, inspect.go, help.go; prompt.go asks the user
//	wrong commands     suggest.go: typing errors; suggest_docker.go: what replaces a command of Docker or Compose
//
// Commands are sequential, except for waiting for signals, requests to several tasks, the doctor's checks, and the
// lab's nodes.
package command
