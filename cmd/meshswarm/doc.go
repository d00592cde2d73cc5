// Command meshswarm is the command line of meshswarm, a Docker-Swarm-mode orchestrator that needs no privileges on
// the host.
//
// It has three parts, which are connected only by the node's socket:
//
//   - The client: service, node, network, secret, stack and so on. It converts flags into the types of Docker's Engine
//     API, sends them to the node's socket with github.com/docker/docker/client, and prints the responses in Docker's
//     columns and formats. Commands, flags, defaults and messages are those of the docker command, so that habits and
//     scripts still work.
//   - The node: up (in the foreground, or through spawn.go in the background), down and leave. up.go declares the
//     node's flags, whose values are fields of agent.Config, and up_run.go runs it.
//   - The lab (lab*.go): complete nodes as processes of one machine, for trying, teaching and testing. It starts the
//     same "up" as a user would, and manages the nodes through their sockets.
//
// The file of a command has its name: `service logs` is in service_logs.go, `swarm unlock` in swarm_unlock.go. Commands
// for secrets and configs are the same, in secret_config*.go. Several commands use these files:
//
//   - service_options.go declares the flags of service create and update, service_spec.go converts them into a new
//     spec, and service_change*.go applies them to an existing one.
//   - converge*.go waits until a service's tasks run, or until its update or job has ended.
//   - text_writer.go is behind both output streams, and shows control characters as text.
//   - compose_habits.go takes or suggests what users of Compose mean.
//   - api.go sends requests that Docker's API does not have, such as those of down and service explain.
//   - task_container.go reaches the containers of tasks on other nodes, for exec, top and stats.
//   - For stacks, package compose reads the Compose files. stack_plan.go and stack_services.go compare them with the
//     swarm, stack_deploy.go carries out or prints the plan, and stack_wait.go waits for dependencies and for the end.
//
// The hidden command "sandbox" runs inside a task's sandbox container. agent/sandbox/early starts it before the rest of
// the program is initialized.
//
// urfave/cli stops parsing flags at the first argument, and supports neither "-p8080:80" nor "-dq". args.go rewrites
// the command line first, so that it is parsed as Docker's is.
//
// The commands are sequential, except for waiting for signals, requests to several tasks, the doctor's checks, and the
// lab's nodes.
package main
