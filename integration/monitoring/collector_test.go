package monitoring

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/agent/manager/access"
	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

// counting is a task's script. It numbers its lines in color, and every fiftieth exceeds rsyslog's default limit.
const counting = `i=0; while :; do i=$((i+1)); width=1; [ $((i%50)) = 0 ] && width=20000
printf "\033[32mline\033[0m %d %${width}s\n" $i .; busybox usleep 50000; done`

// syslogServer is the machine to which rsyslog forwards. It expects the lines of each task in order, and each once.
type syslogServer struct {
	port string

	mu    sync.Mutex
	last  map[string]int // by node
	wrong []error
}

func newSyslogServer(t *testing.T) *syslogServer {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { listener.Close() })
	s := &syslogServer{last: map[string]int{}}
	_, s.port, _ = net.SplitHostPort(listener.Addr().String())
	go func() {
		for conn, err := listener.Accept(); err == nil; conn, err = listener.Accept() {
			messages := bufio.NewScanner(conn)
			for messages.Scan() {
				s.receive(messages.Text())
			}
			conn.Close()
		}
	}()
	return s
}

func (s *syslogServer) receive(message string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	_, object, _ := strings.Cut(message, " meshswarm: ")
	var line struct{ Service, Node, Text string }
	err := json.Unmarshal([]byte(object), &line)
	s.last[line.Node]++
	if want := fmt.Sprintf("line %d ", s.last[line.Node]); err != nil || !strings.HasPrefix(line.Text, want) {
		s.wrong = append(s.wrong, fmt.Errorf("want %q of %s, %v: %.400s", want, line.Service, err, message))
	}
}

// awaitMore waits until the task on each of these nodes has had a hundred more lines delivered.
func (s *syslogServer) awaitMore(t *testing.T, when string, nodes ...int) {
	t.Helper()
	goal := map[string]int{}
	s.mu.Lock()
	for _, i := range nodes {
		node := "node" + strconv.Itoa(i)
		goal[node] = s.last[node] + 100
	}
	s.mu.Unlock()
	lab.Eventually(t, 2*time.Minute, "lines "+when, func() error {
		s.mu.Lock()
		defer s.mu.Unlock()
		if len(s.wrong) > 0 {
			t.Fatalf("%s: %v", when, s.wrong[0])
		}
		for node, lines := range goal {
			if s.last[node] < lines {
				return fmt.Errorf("%s has delivered %d lines of %d", node, s.last[node], lines)
			}
		}
		return nil
	})
}

// background starts a program. stop ends it, and shows what it has printed.
func background(t *testing.T, name string, args ...string) (stop func()) {
	var printed strings.Builder
	cmd := exec.Command(name, args...)
	cmd.Stdout, cmd.Stderr = &printed, &printed
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	stop = sync.OnceFunc(func() {
		if err := errors.Join(cmd.Process.Signal(syscall.SIGTERM), cmd.Wait()); err != nil {
			t.Errorf("%s: %v", name, err)
		}
		t.Logf("%s has printed:\n%s", name, &printed)
	})
	t.Cleanup(stop)
	return stop
}

// startRsyslog runs rsyslog with a file of /etc/rsyslog.d, and without the machine's own configuration.
func startRsyslog(t *testing.T, dir, config string) {
	included, main := filepath.Join(dir, "meshswarm.conf"), filepath.Join(dir, "rsyslog.conf")
	mainConfig := fmt.Sprintf(`module(load="imuxsock" SysSock.Use="off")
input(type="imuxsock" socket="%[1]s/socket")
global(workDirectory=%[1]q)
include(file=%[2]q)
*.* /dev/null
`, dir, included)
	err := errors.Join(os.WriteFile(included, []byte(config), 0o600), os.WriteFile(main, []byte(mainConfig), 0o600))
	if err != nil {
		t.Fatal(err)
	}
	background(t, "/usr/sbin/rsyslogd", "-n", "-i", "NONE", "-f", main)
}

// TestLogCollector follows the manual's recipe, while managers freeze and die and the command is restarted.
func TestLogCollector(t *testing.T) {
	skiptest.NotInCI(t)
	lab.Installed(t, "/usr/sbin/rsyslogd", "-v")
	l := lab.New(t, 3, 3)
	l.TolerateRestarts(t)
	dir, server := t.TempDir(), newSyslogServer(t)
	here := strings.NewReplacer("/var/log/meshswarm", dir, "logs.example.org", "127.0.0.1",
		`"514"`, `"`+server.port+`"`)
	recipe := lab.Documented(t, "reference/logs")["Send logs to a collector"]
	shell := func(prefix string, block int) string {
		return fmt.Sprintf("cd %s; PATH=%s:$PATH; %s", dir, filepath.Dir(l.Binary), prefix+here.Replace(recipe[block]))
	}
	if out, err := lab.Command("sh", []string{"MESHSWARM_HOST=" + l.Socket(1)}, "-ec", shell("", 0)); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	stopCommand := background(t, "sh", "-c", shell("exec ", 1))
	startRsyslog(t, dir, here.Replace(recipe[2]))
	lab.Eventually(t, time.Minute, "the command to begin", func() error {
		_, err := os.Stat(filepath.Join(dir, "cursor"))
		return err
	})
	l.On(t, 1, "service", "create", "--detach", "--name", "counter", "--mode", "global", "--stop-signal", "SIGKILL",
		images.Tools, "sh", "-c", counting)
	server.awaitMore(t, "of a new service", 1, 2, 3)

	// The command uses the first manager of its access file that answers.
	first, others := firstManager(t, filepath.Join(dir, "collector.access"))
	agent := l.Agents(t)[first-1]
	thaw := func() { _ = syscall.Kill(agent, syscall.SIGCONT) } // it may have ended
	defer thaw()
	l.Disturb()
	if err := syscall.Kill(agent, syscall.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	server.awaitMore(t, "beside a frozen manager", others...)
	thaw()
	server.awaitMore(t, "after the manager has thawed", 1, 2, 3)

	stopCommand()
	if err := os.Rename(filepath.Join(dir, "tasks.json"), filepath.Join(dir, "tasks.json.1")); err != nil {
		t.Fatal(err)
	}
	background(t, "sh", "-c", shell("exec ", 1))
	server.awaitMore(t, "after a rotation", 1, 2, 3)

	l.Control(t, "kill", "node"+strconv.Itoa(first))
	server.awaitMore(t, "beside a dead manager", others...)
	l.Control(t, "start", "node"+strconv.Itoa(first))
	server.awaitMore(t, "after the manager's restart", 1, 2, 3)

	around := l.On(t, 1, "logs", "--raw", "--grep", "line 7 ", "-C", "1", "counter")
	if strings.Count(around, "\n") != 9 || strings.Count(around, " 6 .") != 3 || strings.Count(around, " 8 .") != 3 {
		t.Errorf("the lines around a text in color:\n%s", around)
	}
}

// firstManager returns the number of the first node in an access file, and those of the others.
func firstManager(t *testing.T, path string) (first int, others []int) {
	in, err := os.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer in.Close()
	file, err := access.ReadFile(in)
	if err != nil {
		t.Fatal(err)
	}
	var all []int
	for _, m := range file.Managers {
		number, _ := strconv.Atoi(strings.TrimPrefix(m.Name, "node"))
		all = append(all, number)
	}
	return all[0], all[1:]
}

// TestFollowWaitsForItsManager: the only manager restarts, and has to read its state again before it can tell that the
// service still exists.
func TestFollowWaitsForItsManager(t *testing.T) {
	skiptest.NotInCI(t)
	l := lab.New(t, 1, 1)
	l.On(t, 1, "service", "create", "--name", "counter", "--stop-signal", "SIGKILL", "--update-monitor", "10ms",
		images.Tools, "sh", "-c", "i=0; while :; do i=$((i+1)); echo $i; busybox usleep 20000; done")
	printed := filepath.Join(t.TempDir(), "printed")
	background(t, "sh", "-c", `exec "$0" --host "$1" logs --follow --raw counter >"$2"`, l.Binary, l.Socket(1), printed)
	lines := func() []string {
		text, _ := os.ReadFile(printed) // the shell may not have created it yet
		return strings.Fields(string(text))
	}
	awaitMore := func() {
		goal := len(lines()) + 300
		lab.Eventually(t, time.Minute, "more lines", func() error {
			if have := len(lines()); have < goal {
				return fmt.Errorf("%d of %d", have, goal)
			}
			return nil
		})
	}
	awaitMore()
	l.Control(t, "kill", "node1")
	l.Control(t, "start", "node1")
	awaitMore()
	all := lines()
	for i, line := range all[:len(all)-1] {
		if line != strconv.Itoa(i+1) {
			t.Fatalf("line %d is %q", i+1, line)
		}
	}
}
