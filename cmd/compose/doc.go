// Package compose reads Compose files and converts them for a swarm. Load returns the services, networks, secrets,
// configs and cluster volumes of a stack in the types of Docker's Engine API, ready to be sent.
//
// compose-go reads the files, so that all of today's Compose syntax is supported: name, include, extends, anchors,
// profiles, interpolation, several files, short and long forms. What `docker stack deploy` accepts means the same here:
// names (STACK_name), labels, the order of lists and the empty fields of a spec are those that the docker command
// sends. So a stack can be deployed with either of them, and no task restarts.
//
// A load has these steps:
//
//   - files.go determines which files are read, and which variables they may use. envfile.go parses env files.
//     inputs.go supplies the files that the stack remembers, and says what it should remember next.
//   - sources.go parses every file that compose-go will read. It adds up what aliases, includes and extends expand to,
//     and refuses files that would take too much time or memory. It keeps the YAML nodes, so that every error and note
//     has its file and line (position.go).
//   - load.go has compose-go merge the files and replace their variables. errors.go finds the places of its errors.
//   - keys.go decides for each key whether it is supported, has no effect in a swarm (a note), or would change the
//     meaning of the file if it were ignored (an error).
//   - service.go and the files named after other keys convert the rest. habits.go has the behavior that only Compose
//     has, and project.go lets the caller replace the bind mounts.
//
// For input that does not come from this machine, sealed.go refuses every key that names a file. merged.go prints the
// files as one equivalent file. machine.go has what differs on macOS and Windows.
//
// Specs that the managers would refuse in any state of the swarm are errors of the files, too. The caller passes the
// managers' rules, and rules.go finds the key that is the cause. Notes are sorted, and a note on several services
// appears once (notes.go). own_keys.go refuses our x- keys where they have no effect, and gaps.go lets a deploy find
// the deployed values that an unset variable would empty. variables.go lists the variables that the files use.
//
// To add a key, decide in keys.go how it is handled, add a file with its golden result to testdata/corpus, and add a
// row to docs/reference/compose.md. A new habit of Compose also needs its behavior in habits.go, and its name in
// state/project.go. Tests check the manual's table of keys, and load the examples of its pages on sites.
//
//	UPDATE=1 go test ./cmd/compose -run Corpus
//	go test ./cmd/compose -run 'AreDocumented|SitesOfTheManual'
//
// This package does not connect to a node. The secrets and configs of services have names but no IDs: whoever deploys
// the stack fills those in.
//
// Load runs in the caller's goroutine, and only reads files. Meanwhile it disables the output of logrus, to which
// compose-go logs.
package compose
