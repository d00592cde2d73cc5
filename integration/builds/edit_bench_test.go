package builds

import (
	"context"
	"crypto/rand"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/agent"
	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

var (
	edits     = flag.Int("edits", 7, "how often BenchmarkEdit changes a line")
	imageSize = flag.Int("megabytes", 350, "the size of BenchmarkEdit's image")
	traceDir  = flag.String("trace", "", "a directory for BenchmarkEdit's timelines, and the nodes' debug logs")
)

const (
	compose = "compose" // a kind of deployer
	// editRate is the rate of each machine's link, in both directions.
	editRate    = "100mbit"
	metricsPort = ":9464"
	editBase    = "meshswarm-test/edit-base:1"
)

// editProject is the same for Compose and for the swarm. Its server starts and stops at once, so that only the tools'
// own time is measured.
var editProject = map[string]string{
	"Dockerfile": "FROM " + editBase + "\nWORKDIR /app\nCOPY app .\n" +
		`CMD ["sh", "-c", "trap exit TERM; busybox httpd -f -p 8080 & wait"]` + "\n",
	"compose.yaml": `name: shop
services:
  web: {build: ., ports: ["8080:8080"], deploy: {replicas: "${REPLICAS:-1}"}}
  worker: {build: .}
`,
}

// The rows of the result.
const (
	rowFirstPage = "edit to the first new page, s"
	rowAllPages  = "edit to the last old page, s"
	rowCommand   = "edit to the command's end, s"
	rowBytes     = "the image's bytes to a node, kB"
	rowLinkBytes = "all bytes to a node during the command, kB"
)

// deployer is Compose on one machine, or a swarm of three whose nodes have one kind of engine.
type deployer struct {
	kind     string
	machines *lab.Machines
	dir      string
	command  []string
	results  map[string][]float64
}

// BenchmarkEdit changes one line of a project and deploys it, with Compose and with each kind of swarm in turn.
func BenchmarkEdit(b *testing.B) {
	skiptest.Program(b, "tc", "iproute2")
	program, err := exec.LookPath("docker-compose")
	if err != nil {
		skiptest.Lacks(b, "%v: `make bench-builds` installs it", err)
	}
	base := makeEditBase(b)
	all := []*deployer{startCompose(b, program, base)}
	for _, kind := range kinds() {
		all = append(all, startSwarm(b, kind, base))
	}
	for _, d := range all {
		d.prepare(b)
	}
	for range *edits {
		for _, d := range all {
			d.edit(b)
		}
	}
	for _, d := range all[1:] {
		d.editUnwatched(b)
	}
	reportEdits(b, all)
}

// makeEditBase returns an archive of files: a shell, Go's own directory for its many small files, and random bytes.
func makeEditBase(b *testing.B) string {
	maker := images.Builder{Dir: "bin/images", Source: ".", Out: b.Output()}
	files, err := maker.File(images.Shell)
	if err != nil {
		skiptest.Lacks(b, "%v", err)
	}
	files, err = filepath.Abs(files)
	check(b, err)
	dir := b.TempDir()
	shell(b, dir, fmt.Sprintf(`cp %q base.tar; size=%d000000
		[ $size -lt 300000000 ] || tar -rf base.tar -C "$(go env GOROOT)" --transform 's,^\.,opt/go,S' .
		rest=$((size - $(wc -c <base.tar)))
		head -c $((rest > 0 ? rest : 0)) /dev/urandom >data; tar -rf base.tar data; rm data`, files, *imageSize))
	return filepath.Join(dir, "base.tar")
}

// startDockerd starts an engine with its default network on a machine, and returns its address.
func startDockerd(b testing.TB, m *lab.Machines, i int) string {
	dir, err := os.MkdirTemp("", "mse")
	check(b, err)
	host := "unix://" + dir + "/docker.sock"
	cmd := exec.Command("nsenter", fmt.Sprintf("--net=/run/netns/%s-%d", m.Tag, i), "dockerd", "--host", host,
		"--data-root", dir+"/data", "--exec-root", dir+"/exec", "--pidfile", dir+"/pid",
		"--containerd-namespace", filepath.Base(dir))
	check(b, cmd.Start())
	b.Cleanup(func() {
		lab.CheckStatus(b)
		m.Kill(i) // the node is removed while its engine answers
		check(b, agent.Purge(context.Background(), filepath.Join(m.Nodes[i-1].Dir, "d"), host))
		check(b, cmd.Process.Signal(syscall.SIGTERM))
		_ = cmd.Wait() // its exit code does not matter
		_ = syscall.Unmount(dir+"/exec/netns/default", syscall.MNT_DETACH)
		if err := os.RemoveAll(dir); err != nil {
			b.Logf("remove %s: %v", dir, err)
		}
	})
	lab.Eventually(b, patience, "the machine's engine", func() error {
		_, err := lab.Command("docker", nil, "-H", host, "version")
		return err
	})
	return host
}

func startCompose(b *testing.B, program, base string) *deployer {
	m := lab.NewMachines(b, 1)
	host := startDockerd(b, m, 1)
	shell(b, ".", fmt.Sprintf("docker -H %s import %s %s", host, base, editBase))
	return &deployer{
		kind: compose, machines: m, command: []string{"env", "DOCKER_HOST=" + host, program, "up", "--build", "--wait"},
	}
}

// startSwarm starts three managers with their default settings.
func startSwarm(b *testing.B, kind, base string) *deployer {
	m := lab.NewMachines(b, 3)
	for i, n := range m.Nodes {
		i++
		args := []string{"--listen-addr", lab.MachineAddr(i), "--advertise-addr", lab.MachineAddr(i)}
		args = append(args, "--metrics-addr", lab.MachineAddr(i)+metricsPort)
		m.Engine = ""
		if kind == docker {
			m.Engine = startDockerd(b, m, i)
		} else {
			args = append(args, "--oci-runtime", kind)
		}
		if *traceDir != "" {
			args = append(args, "--log-level", "debug")
			b.Cleanup(func() { shell(b, n.Dir, fmt.Sprintf("cp d/log %s/%s-node%d.log", *traceDir, kind, i)) })
		}
		if i == 1 {
			m.Start(i, args...)
		} else {
			m.Join(i, "manager", lab.MachineAddr(1)+":2377", args...)
		}
	}
	host := m.Nodes[0].Host
	shell(b, ".", fmt.Sprintf("docker -H %s import %s %s", host, base, editBase))
	command := []string{"env", "REPLICAS=3", m.Binary, "-H", host, "deploy", "--build", "--wait"}
	return &deployer{kind: kind, machines: m, command: command}
}

// prepare deploys the project for the first time, and then limits the links. The application's source is a real one.
func (d *deployer) prepare(b *testing.B) {
	d.dir, d.results = b.TempDir(), map[string][]float64{}
	for name, content := range editProject {
		put(b, d.dir, name, content)
	}
	shell(b, ".", fmt.Sprintf("mkdir %[1]s; cp cmd/internal/stack/*.go %[1]s; rm %[1]s/*_test.go", d.dir+"/app"))
	d.deployPage(b, "the first page")
	for _, n := range d.machines.Nodes {
		d.machines.Throttle(n.Number, editRate)
		shell(b, ".", fmt.Sprintf("tc -n %s-%d qdisc add dev eth0 root tbf rate %s burst 16k latency 200ms",
			d.machines.Tag, n.Number, editRate))
	}
	syscall.Sync()
}

func (d *deployer) deploy(b *testing.B) *exec.Cmd {
	cmd := exec.CommandContext(b.Context(), d.command[0], d.command[1:]...)
	cmd.Dir = d.dir
	return cmd
}

func (d *deployer) deployPage(b *testing.B, page string) {
	put(b, d.dir, "app/index.html", page)
	if out, err := d.deploy(b).CombinedOutput(); err != nil {
		b.Fatalf("%s: %v\n%s", d.kind, err, out)
	}
}

// timeline is the output of a command, with the time of each piece.
type timeline struct{ strings.Builder }

func (t *timeline) Write(p []byte) (int, error) {
	fmt.Fprintf(&t.Builder, "%s %s", time.Now().UTC().Format("15:04:05.000"), p)
	return len(p), nil
}

// edit changes the page, and asks the machines in turn for it until the deploy has ended and all of them have it.
func (d *deployer) edit(b *testing.B) {
	page, before, out := rand.Text(), d.imageBytes(b), &timeline{}
	cmd, ended := d.deploy(b), make(chan error, 1)
	cmd.Stdout, cmd.Stderr = out, out
	fmt.Fprintln(out, "the edit")
	start := time.Now()
	put(b, d.dir, "app/index.html", page)
	var first, lastOld, end time.Duration
	go func() {
		err := cmd.Run()
		end = time.Since(start)
		ended <- err
	}()
	for i, running := 0, true; running || first == 0; i++ {
		got, _ := d.machines.Fetch(fmt.Sprintf("http://%s:8080/", lab.MachineAddr(1+i%len(d.machines.Nodes))))
		switch at := time.Since(start); {
		case at > patience:
			b.Fatalf("%s: no new page after %v", d.kind, at)
		case got != page: // Compose refuses connections for a while
			lastOld = at
		case first == 0:
			first = at
		}
		select {
		case err := <-ended:
			if err != nil {
				b.Fatalf("%s: %v\n%s", d.kind, err, out)
			}
			running = false
		case <-time.After(20 * time.Millisecond):
		}
	}
	d.add(rowFirstPage, first.Seconds())
	d.add(rowAllPages, max(first, lastOld).Seconds())
	d.add(rowCommand, end.Seconds())
	if d.kind != compose {
		d.add(rowBytes, (d.imageBytes(b)-before)/1000)
	}
	if *traceDir != "" {
		put(b, *traceDir, d.kind+"-command.log", out.String())
	}
}

// imageBytes returns how many bytes of images the last node has received.
func (d *deployer) imageBytes(b *testing.B) float64 {
	if d.kind == compose {
		return 0
	}
	text, err := d.machines.Fetch("http://" + lab.MachineAddr(len(d.machines.Nodes)) + metricsPort + "/metrics")
	check(b, err)
	return lab.Number(b, `\nmeshswarm_image_received_bytes_total (\S+)`, text)
}

// linkBytes returns all that the last machine has received: also Raft's messages, the requests and all headers.
func (d *deployer) linkBytes(b *testing.B) float64 {
	m := d.machines
	text := shell(b, ".", fmt.Sprintf("ip netns exec %s-%d cat /proc/net/dev", m.Tag, len(m.Nodes)))
	return lab.Number(b, `eth0: *(\d+)`, text)
}

// editUnwatched changes the page without asking for it, so that the link carries only what the deploy needs.
func (d *deployer) editUnwatched(b *testing.B) {
	before := d.linkBytes(b)
	d.deployPage(b, rand.Text())
	d.add(rowLinkBytes, (d.linkBytes(b)-before)/1000)
}

func (d *deployer) add(row string, value float64) { d.results[row] = append(d.results[row], value) }

// reportEdits prints the medians as a table, with their ranges and their ratios to Compose's.
func reportEdits(b *testing.B, all []*deployer) {
	fmt.Printf("An image of %d MB, three nodes at %s/s, medians of %d edits.\n\n| |", *imageSize, editRate, *edits)
	for _, d := range all {
		fmt.Printf(" %s |", d.kind)
	}
	fmt.Print("\n|---|", strings.Repeat("---|", len(all)))
	for _, row := range []string{rowBytes, rowLinkBytes, rowFirstPage, rowAllPages, rowCommand} {
		fmt.Printf("\n| %s |", row)
		for _, d := range all {
			if values := d.results[row]; values != nil {
				fmt.Printf(" %.2f, %.2f to %.2f", lab.Median(values), slices.Min(values), slices.Max(values))
				if theirs := all[0].results[row]; d.kind != compose && theirs != nil {
					fmt.Printf(" (%.2f×)", lab.Median(values)/lab.Median(theirs))
				}
			}
			fmt.Print(" |")
		}
	}
	fmt.Println()
}
