package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/moby/go-archive"
	"github.com/rogpeppe/go-internal/testscript"

	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/completion"
	"github.com/meshswarm/meshswarm/cmd/internal/nodetest"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
	"github.com/meshswarm/meshswarm/internal/testing/updatetest"
)

func TestMain(m *testing.M) {
	completion.Timeout = time.Minute // a node that is slow on a busy machine still has to complete the names
	testscript.Main(m, map[string]func(){
		"meshswarm": main,
		// The same program with a stub in place of the node, see stubnode_test.go.
		"stubswarm": func() { os.Exit(run(os.Args, stubNode)) },
	})
}

// TestScripts runs testdata/script: command lines, the requests that they send to the node (a nodetest.Node that
// answers from the script's api directory), and their output.
//
//test:tags laptop
func TestScripts(t *testing.T) {
	t.Parallel()
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("where cmp has found a difference: %s", updatetest.Hint)
		}
	})

	params := scriptParams(t, scriptDir)
	params.UpdateScripts = updatetest.Requested(t).Results
	testscript.Run(t, params)
}

const scriptDir = "testdata/script"

// scriptParams returns the environment and the commands for the scripts in a directory.
func scriptParams(t *testing.T, dir string) testscript.Params {
	skiptest.Program(t, "bash", "bash") // complete.txtar runs it
	return testscript.Params{
		Dir:                 dir,
		RequireExplicitExec: true,
		RequireUniqueNames:  true,
		// The row laptop-commands runs the scripts with the binary that has no node.
		Condition: func(name string) (bool, error) {
			switch name {
			case "laptop":
				return laptop, nil
			case "root":
				return command.IsRoot(), nil
			}
			return false, fmt.Errorf("unknown condition %q", name)
		},
		Setup: func(env *testscript.Env) error {
			// Short, because a socket's path must be.
			dir, err := os.MkdirTemp("", "ms")
			if err != nil {
				return err
			}
			env.Defer(func() { os.RemoveAll(dir) })
			socket := filepath.Join(dir, "s")
			node, err := nodetest.Start(socket, filepath.Join(env.WorkDir, "api"))
			if err != nil {
				return err
			}
			env.Defer(node.Stop)
			env.Values[fakeNodeKey{}] = node
			env.Setenv(command.HostEnv, "unix://"+socket)
			env.Setenv("SHORT", dir)
			// The race detector would wait a second at the end of every command.
			env.Setenv("GORACE", "atexit_sleep_ms=0")
			env.Setenv("HOME", env.WorkDir)
			env.Setenv("XDG_RUNTIME_DIR", dir)
			env.Setenv("XDG_STATE_HOME", dir)
			return nil
		},
		Cmds: map[string]func(ts *testscript.TestScript, neg bool, args []string){
			// untar FILE unpacks a compressed archive, on machines without tar, too.
			"untar": func(ts *testscript.TestScript, _ bool, args []string) {
				ts.Check(archive.Untar(strings.NewReader(ts.ReadFile(args[0])), ts.MkAbs("."),
					&archive.TarOptions{NoLchown: true}))
			},
			// snapshot DIR SET REPOSITORY [STORE] takes a snapshot of a directory, which stands for a volume of its
			// name. STORE is the file of an off-site store that gets a copy.
			"snapshot": takeSnapshot,
			// requests FILE writes the requests since the last call.
			"requests": func(ts *testscript.TestScript, neg bool, args []string) {
				if neg || len(args) != 1 {
					ts.Fatalf("usage: requests FILE")
				}
				node := ts.Value(fakeNodeKey{}).(*nodetest.Node)
				ts.Check(os.WriteFile(ts.MkAbs(args[0]), node.Take(), 0o600))
			},
		},
	}
}

type fakeNodeKey struct{}
