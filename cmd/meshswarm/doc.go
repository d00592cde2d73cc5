// Command meshswarm is the command line of meshswarm, a Docker-Swarm-mode orchestrator that needs no privileges on the
// host. This package only assembles the commands. Its tests run whole command lines.
//
// # Where the commands are
//
// Below cmd/internal, each noun has a package. The commands turn flags into API requests, and responses into text.
//
//	service       service …, ps, logs, exec, run, cp, scale; converge waits for their result
//	stack         deploy, stack …; cmd/compose reads the files, and project adapts their paths
//	node, enroll  node …; node add
//	swarm         swarm …, join-token, backup
//	secret        secret …, config …
//	image         build, image …, login, logout
//	local         up and its flags, down, leave, boot, restore, uninstall (Linux only)
//	doctor, lab   the checks of a machine, support-bundle; lab (Linux only). checkup has the checks of a whole swarm
//	command       what all commands share: --host, argument parsing, errors, hints. flags and output are its helpers
//
// The packages network, volume, web, notify, access, contexts, status, dashboard, proxy and upgrade are named after
// their commands.
//
// # Adding a command or a flag
//
//   - A command is a function in the package of its noun. Add a subcommand to that package's Command, and a top-level
//     command to the list in main.go. If it needs Linux, list it in node.go too.
//   - Declare a flag with cmd/internal/flags, beside its command. The flags of service create and update, and those of
//     up, take several steps, which the doc.go of cmd/internal/service and cmd/internal/local describe.
//   - Shell completion mostly follows from the usage texts. Fixed values of a flag go into
//     cmd/internal/completion/complete_values.go.
//   - The columns of a table are in the file that prints it. What the docker command lists comes from the API
//     (agent/manager/control).
//   - Add a test to testdata/script. The scripts run against a stand-in for a node, which records the requests.
//
// The scripts' expected output and docs/reference/commands.md are generated. Rewrite them, and read the diff:
//
//	UPDATE=1 go test ./cmd/meshswarm -run 'Reference|Scripts'
//
// # macOS and Windows
//
// On these systems the binary has no node: laptop.go replaces node.go, and all commands that talk to a swarm remain.
// Differences in paths, environment variables and line endings belong in cmd/compose/machine.go, which takes the system
// as a value. System calls get a pair of files, such as terminal_unix.go and terminal_windows.go in
// cmd/internal/output.
//
// The build tag "laptop" produces the same binary on Linux. `make test-all ROWS='laptop-*'` runs the scripts with it,
// and builds and vets darwin/arm64 and windows/amd64. In a script, prefix a line that needs a node's command with
// [!laptop], or skip the rest with "[laptop] stop".
//
// No test runs on those systems. TestTrixieWindows in integration/systemd runs the Windows binary under Wine 10 with an
// access file. It does not cover ssh, consoles, browsers or access lists.
//
// The binary also serves as the node's helper processes, such as "meshswarm sandbox". They start before the rest of the
// binary is initialized; agent/DESIGN.md lists them.
package main
