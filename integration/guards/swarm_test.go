package guards

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

// patience limits each wait and each request. It is long, because other labs share the processors.
const patience = time.Minute

// outside is the number of the namespace that has the clients.
const outside = 0

// swarm has nodes on machines with IPv4 and IPv6, which have routes to the clients, and to nothing else.
type swarm struct {
	*lab.Machines
	// project is the directory of the Compose file.
	project string
}

// newSwarm starts a manager and nodes-1 workers with a program.
func newSwarm(t *testing.T, program string, nodes int) *swarm {
	t.Helper()
	s := &swarm{Machines: lab.NewMachinesWithEngines(t, nodes), project: t.TempDir()}
	s.Binary = program

	s.ip(outside, "link set lo up")
	s.ip(outside, "addr add "+machineAddr6(254)+"/64 dev switch nodad")
	s.ip(outside, "addr add "+publicIPv4+"/32 dev lo")
	s.ip(outside, "addr add "+publicIPv6+"/128 dev lo")
	for i := 1; i <= nodes; i++ {
		s.ip(i, "addr add "+machineAddr6(i)+"/64 dev eth0 nodad")
		s.ip(i, "route add "+publicIPv4+" via "+lab.MachineAddr(254))
		s.ip(i, "route add "+publicIPv6+" via "+machineAddr6(254))
	}

	s.Swarm(1)
	s.On(1, "swarm", "update", "--dispatcher-heartbeat", "20s") // a starved node keeps its tasks
	return s
}

// logFailure logs the swarm's status and the end of the project's logs, if the test has failed. It is for
// a cleanup that runs before the machines' servers end.
func (s *swarm) logFailure() {
	if !s.T.Failed() {
		return
	}

	status, _ := s.try("status") // its output has the error
	logs, _ := s.try("logs", "--tail", "8", "shop")
	s.T.Logf("status:\n%s\nlogs:\n%s", status, logs)
}

func machineAddr6(i int) string { return fmt.Sprintf("2001:db8:1::%x", i) }

func (s *swarm) ip(machine int, line string) {
	s.T.Helper()
	s.IP(append([]string{"-n", fmt.Sprint(s.Tag, "-", machine)}, strings.Fields(line)...)...)
}

// enter returns the argument with which nsenter runs a command in a machine's network.
func (s *swarm) enter(machine int) string {
	return fmt.Sprintf("--net=/run/netns/%s-%d", s.Tag, machine)
}

// imageFile returns the tar file of an image's root. The labs' network has no way to Debian, so it must exist.
func imageFile(t testing.TB, name string) string {
	t.Helper()
	path, err := (&images.Builder{Dir: "bin/images"}).File(name)
	if err != nil {
		skiptest.Lacks(t, "%v", err)
	}

	return path
}

// load gives a node images.
func (s *swarm) load(node int, names ...string) {
	s.T.Helper()
	for _, name := range names {
		imageFile(s.T, name)
	}

	builder := images.Builder{Dir: "bin/images", Out: s.T.Output()}
	if err := builder.Ensure(s.T.Context(), s.Nodes[node-1].API, names...); err != nil {
		s.T.Fatal(err)
	}
}

// try runs a command with the manager, and returns all its output.
func (s *swarm) try(args ...string) (string, error) {
	return lab.Command(s.Binary, nil, append([]string{"-H", s.Nodes[0].Host}, args...)...)
}

func (s *swarm) composeFile() string { return filepath.Join(s.project, "compose.yaml") }

// write puts a file into the project.
func (s *swarm) write(name, text string) {
	s.T.Helper()
	if err := os.WriteFile(filepath.Join(s.project, name), []byte(text), 0o644); err != nil {
		s.T.Fatal(err)
	}
}

// appendAfter inserts a text into the Compose file, after the only occurrence of another.
func (s *swarm) appendAfter(place, text string) {
	s.T.Helper()
	file, err := os.ReadFile(s.composeFile())
	if err != nil {
		s.T.Fatal(err)
	}
	if n := strings.Count(string(file), place); n != 1 {
		s.T.Fatalf("the Compose file has %q %d times, want once", place, n)
	}

	s.write("compose.yaml", strings.Replace(string(file), place, place+text, 1))
}

// addToService adds a line to a service of the Compose file.
func (s *swarm) addToService(service, line string) {
	s.T.Helper()
	s.appendAfter("\n  "+service+":\n", "    "+line+"\n")
}

func (s *swarm) tryDeploy() (string, error) {
	return s.try("deploy", "--wait", "--resolve-image", "never", "--compose-file", s.composeFile())
}

func (s *swarm) deploy() {
	s.T.Helper()
	if out, err := s.tryDeploy(); err != nil {
		s.T.Fatalf("deploy: %v\n%s", err, out)
	}
}

func (s *swarm) await(what string, check func() error) {
	s.T.Helper()
	lab.Eventually(s.T, patience, what, check)
}
