package main

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/creack/pty"
)

func TestEscapeControls(t *testing.T) {
	for text, want := range map[string]string{
		"größer → \ufffd\t1\r\n2\n":     "größer → \ufffd\t1\r\n2\n",
		"\x1b[1;31mred\x1b[m":           "\x1b[1;31mred\x1b[m",
		"\x1b]0;title\a\x1b[2J\x1b[3":   `\x1b]0;title\x07\x1b[2J\x1b[3`,
		"a\rb\bc\x7f":                   `a\x0db\x08c\u007f`,
		"\u009b2J \x9b2J \u202eabc\xc2": `\u009b2J \x9b2J \u202eabc\xc2`,
	} {
		if got := escapeControls(text, colourCodes); got != want {
			t.Errorf("%q: got %q, want %q", text, got, want)
		}
	}
	want, got := "\x1b\x7f\u009b\\\u202e\n", ""
	text, _ := json.Marshal(want)
	if err := json.Unmarshal([]byte(escapeControls(string(text), layoutCodes)), &got); err != nil || got != want {
		t.Errorf("JSON has changed its meaning: %q, %v", got, err)
	}
}

// oddNode starts a fakeNode with one service, shop_web, whose texts have codes for the terminal.
func oddNode(t *testing.T) *fakeNode {
	const odd = `a\u001b]0;TITLE\u0007`
	service := `{"ID":"s1","Spec":{"Name":"shop_web","Labels":{"com.docker.stack.namespace":"` + odd + `\nforged"},
		"TaskTemplate":{"ContainerSpec":{"Env":["` + odd + `"],"Secrets":[{"SecretName":"key"}]}},
		"Mode":{"Global":{}}}}`
	task := `{"ID":"t1","ServiceID":"s1","NodeID":"n1","Status":{"Err":"` + odd + `"}}`
	line := "com.docker.swarm.node.id=n1,com.docker.swarm.service.id=s1,com.docker.swarm.task.id=t1 " +
		"\x1b[31mred\x1b[0m a\x1b]0;TITLE\a\n"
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
	} {
		path := filepath.Join(dir, "GET", name+".json")
		if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	node, err := startFakeNode(filepath.Join(dir, "s"), dir)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(node.stop)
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
	env := []string{hostEnv + "=" + filepath.Join(oddNode(t).dir, "s")}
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
		"logs --raw s1":                   {code, code},
	} {
		for terminal, want := range map[bool]string{true: want.terminal, false: want.pipe} {
			out, _ := runTyped(t, terminal, "", env, strings.Fields(line)...)
			if !strings.Contains(out, want) || want != code && strings.Contains(out, "\x1b]") {
				t.Errorf("%s, on a terminal %t: got %q, want %q", line, terminal, out, want)
			}
		}
	}
}
