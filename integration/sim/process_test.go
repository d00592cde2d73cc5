package sim

import (
	"bytes"
	"flag"
	"net"
	netrpc "net/rpc"
	"net/rpc/jsonrpc"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"
)

// process is the process with the nodes, seen from the one with the managers.
type process struct {
	t      *testing.T
	cmd    *exec.Cmd
	client *netrpc.Client
	output bytes.Buffer
}

// startProcess starts this test's program again, with the nodes.
func startProcess(t *testing.T) *process {
	t.Helper()
	path := filepath.Join(t.TempDir(), "nodes")
	ln, err := net.Listen("unix", path)
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	p := &process{t: t, cmd: exec.Command(os.Args[0], "-test.run=^TestControlLoop$", "-test.timeout=0")}
	if f := flag.Lookup("test.cpuprofile"); f != nil && f.Value.String() != "" {
		p.cmd.Args = append(p.cmd.Args, "-test.cpuprofile="+f.Value.String()+".nodes")
	}
	p.cmd.Env = append(os.Environ(), nodesEnv+"="+path)
	p.cmd.Stdout, p.cmd.Stderr = &p.output, &p.output
	if err := p.cmd.Start(); err != nil {
		t.Fatal(err)
	}
	_ = ln.(*net.UnixListener).SetDeadline(time.Now().Add(time.Minute))
	conn, err := ln.Accept()
	if err != nil {
		_ = p.cmd.Process.Kill()
		_ = p.cmd.Wait()
		t.Fatalf("the nodes' process does not connect: %v\n%s", err, p.output.String())
	}
	p.client = jsonrpc.NewClient(conn)
	return p
}

// stop ends all nodes and their process. The test fails if any of them ends with an error.
func (p *process) stop() {
	p.t.Helper()
	_ = p.client.Close()
	if err := p.cmd.Wait(); err != nil {
		p.t.Errorf("the nodes' process: %v\n%s", err, p.output.String())
	}
}

// call calls a method of Nodes.
func (p *process) call(method string, args, reply any) {
	p.t.Helper()
	if err := p.client.Call("Nodes."+method, args, reply); err != nil {
		p.t.Fatalf("nodes: %s: %v", method, err)
	}
}

// do applies an action to nodes.
func (p *process) do(kind string, nodes []int) {
	p.t.Helper()
	p.call("Do", Action{kind, nodes}, &struct{}{})
}

// look returns a summary of the nodes' states.
func (p *process) look() (l Look) {
	p.t.Helper()
	p.call("Look", struct{}{}, &l)
	return l
}

// glance is like look, but can be called from any goroutine.
func (p *process) glance() (l Look) {
	if err := p.client.Call("Nodes.Look", struct{}{}, &l); err != nil {
		p.t.Errorf("nodes: %v", err)
	}
	return l
}

// numbersBelow returns the numbers below n.
func numbersBelow(n int) []int {
	out := make([]int, n)
	for i := range out {
		out[i] = i
	}
	return out
}
