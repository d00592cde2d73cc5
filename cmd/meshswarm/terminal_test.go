package main

import (
	"bytes"
	"encoding/binary"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/creack/pty"

	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/nodetest"
)

// oddNode starts a nodetest.Node with one service, shop_web, whose texts have codes for the terminal.
func oddNode(t *testing.T) *nodetest.Node {
	const odd = `a\u001b]0;TITLE\u0007`
	service := `{"ID":"s1","Spec":{"Name":"shop_web","Labels":{"com.docker.stack.namespace":"` + odd + `\nforged"},
		"TaskTemplate":{"ContainerSpec":{"Env":["` + odd + `"],"Secrets":[{"SecretName":"key"}]}},
		"Mode":{"Global":{}}}}`
	task := `{"ID":"t1","ServiceID":"s1","NodeID":"n1","Status":{"Err":"` + odd + `"}}`
	const printed = "\x1b[31mred\x1b[0m a\x1b]0;TITLE\a\n"
	line := "com.docker.swarm.node.id=n1,com.docker.swarm.service.id=s1,com.docker.swarm.task.id=t1 " + printed
	dir, err := os.MkdirTemp("", "ms") // short, for the socket
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	for name, text := range map[string]string{
		"services": "[" + service + "]", "services/s1": service, "tasks": "[" + task + "]", "tasks/t1": task,
		"nodes/n1":         `{"ID":"n1","Description":{"Hostname":"n1"},"Spec":{"Labels":{"l":"` + odd + `"}}}`,
		"secrets/key":      `{"ID":"k","Spec":{"Labels":{"l":"` + odd + `"}}}`,
		"services/broken":  "HTTP 500\n" + `{"message":"` + odd + `"}`,
		"services/s1/logs": string(binary.BigEndian.AppendUint32([]byte{1, 0, 0, 0}, uint32(len(line)))) + line,
		"info":             `{"Name":"n1","Swarm":{"NodeID":"n1","LocalNodeState":"active"}}`,

		"meshswarm/stacks/a\x1b]0;TITLE\a\nforged/logs": "t 1\ns 0 {}\no 0 1 " + printed + ". end\n",
	} {
		path := filepath.Join(dir, "GET", name+".json")
		if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	node, err := nodetest.Start(filepath.Join(dir, "s"), dir)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(node.Stop)
	return node
}

// runTyped runs the program on a terminal at which something has been typed, or without one. It returns all output.
func runTyped(t *testing.T, terminal bool, typed string, env []string, args ...string) (string, error) {
	cmd := programCommand(t, env, args)
	if !terminal {
		out, err := cmd.CombinedOutput()
		return string(out), err
	}
	tty, err := pty.Start(cmd)
	if err != nil {
		t.Fatal(err)
	}
	defer tty.Close()
	io.WriteString(tty, typed)
	var out bytes.Buffer
	io.Copy(&out, tty) // ends with an error when the program does
	return out.String(), cmd.Wait()
}

// programCommand is the program that TestMain has put on the path, in a home of its own.
func programCommand(t *testing.T, env, args []string) *exec.Cmd {
	cmd, home := exec.CommandContext(t.Context(), "stubswarm", args...), t.TempDir()
	cmd.Env = append([]string{"HOME=" + home, "GORACE=atexit_sleep_ms=0"}, env...)
	return cmd
}

// TestTerminalGetsText: what others have written is text on a terminal, and in tables, --pretty and errors everywhere.
func TestTerminalGetsText(t *testing.T) {
	t.Parallel()
	env := []string{command.HostEnv + "=" + filepath.Join(oddNode(t).Dir, "s")}
	const text, code = `a\x1b]0;TITLE\x07`, "a\x1b]0;TITLE\a"
	for line, want := range map[string]struct{ terminal, pipe string }{
		"stack ls":                        {text + `\x0aforged`, text + `\x0aforged`},
		"stack ls --format {{.Name}}":     {text, code},
		"ps":                              {text, text},
		"service inspect --pretty s1":     {text, text},
		"node inspect --pretty n1":        {text, text},
		"secret inspect --pretty key":     {text, text},
		"secret inspect -f {{.Spec}} key": {text, code},
		"service inspect broken":          {text, text},
		"logs s1":                         {"\x1b[31mred\x1b[0m " + text, code},
		"service logs s1":                 {"\x1b[31mred\x1b[0m " + text, code},
		"service logs --raw s1":           {code, code},
		"logs --raw s1":                   {code, code},
	} {
		for terminal, want := range map[bool]string{true: want.terminal, false: want.pipe} {
			out, _ := runTyped(t, terminal, "", env, strings.Fields(line)...)
			if !strings.Contains(out, want) || (want != code && strings.Contains(out, "\x1b]")) {
				t.Errorf("%s, on a terminal %t: got %q, want %q", line, terminal, out, want)
			}
		}
	}
}

// TestDownAsks: a user is asked before tasks stop, and a script is not.
func TestDownAsks(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		line, typed           string
		terminal, asks, stops bool
	}{
		"no":       {"down", "\n", true, true, false},
		"yes":      {"down", "y\n", true, true, true},
		"forced":   {"down --force", "", true, false, true},
		"a script": {"down", "", false, false, true},
	} {
		node := oddNode(t)
		out, err := runTyped(t, tt.terminal, tt.typed, []string{command.HostEnv + "=" + filepath.Join(node.Dir, "s")},
			strings.Fields(tt.line)...)
		if strings.Contains(out, "meshswarm stack rm STACK") != tt.asks || (err == nil) != tt.stops ||
			bytes.Contains(node.Take(), []byte("POST /meshswarm/down")) != tt.stops {
			t.Errorf("%s: %v\n%s", name, err, out)
		}
	}
}
