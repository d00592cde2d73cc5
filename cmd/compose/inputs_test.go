package compose

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/meshswarm/meshswarm/state"
)

// writeCheckout writes a project with files for development and for production, and returns its directory.
func writeCheckout(t *testing.T) string {
	dir := filepath.Join(t.TempDir(), "shop")
	for name, text := range map[string]string{
		"compose.yaml":          "services: {web: {image: web}}",
		"compose.override.yaml": "services: {web: {image: dev}}",
		"prod.yaml":             "services: {web: {image: prod}}",
		"named.yaml":            "name: other",
		"ops/compose.yaml":      "services: {web: {image: ops}}",
		"ops/ops/compose.yaml":  "services: {web: {image: inner}}",
		"stage/compose.yaml":    "services: {web: {image: stage}}",
		".env":                  "",
		"prod.env":              "",
	} {
		path := filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

// Each step is a deploy from a new checkout, and the last one has to read the wanted files.
func TestRememberedFiles(t *testing.T) {
	type step struct {
		files, envFiles, env string
		// in is the working directory, remove a file to delete, and dotEnv the content of .env.
		in, remove, dotEnv  string
		unnamed, byDeployer bool
	}
	const both, defaults = "compose.yaml prod.yaml", "compose.yaml compose.override.yaml"
	const variable = "COMPOSE_FILE=compose.yaml" + string(os.PathListSeparator) + "prod.yaml"
	named := step{files: both, envFiles: "prod.env"}

	for name, c := range map[string]struct {
		steps []step
		want  string
	}{
		"flags":                   {[]step{named, {}, {}}, both + " prod.env"},
		"COMPOSE_FILE":            {[]step{{env: variable}, {}}, both + " .env"},
		"found by default":        {[]step{{remove: "compose.override.yaml"}, {}}, defaults + " .env"},
		"only an env file":        {[]step{{envFiles: "prod.env"}, {}}, defaults + " prod.env"},
		"other files":             {[]step{named, {files: "compose.yaml"}, {}}, "compose.yaml prod.env"},
		"another env file":        {[]step{named, {envFiles: ".env"}, {}}, both + " .env"},
		"the shell names others":  {[]step{named, {env: "COMPOSE_FILE=prod.yaml"}}, "prod.yaml prod.env"},
		"standard input":          {[]step{named, {files: "-"}, {}}, both + " prod.env"},
		"named by the directory":  {[]step{named, {unnamed: true}}, both + " prod.env"},
		"absolute paths":          {[]step{{files: "DIR/compose.yaml DIR/prod.yaml", in: "ops"}, {}}, both + " .env"},
		"a subdirectory":          {[]step{{files: "ops/compose.yaml"}, {}}, "ops/compose.yaml"},
		"in that subdirectory":    {[]step{{files: "stage/compose.yaml"}, {in: "stage"}}, "compose.yaml"},
		"an edit of COMPOSE_FILE": {[]step{{dotEnv: variable}, {dotEnv: "COMPOSE_FILE=prod.yaml"}}, "prod.yaml .env"},
		"the same COMPOSE_FILE":   {[]step{{files: both}, {dotEnv: variable}}, both + " .env"},

		"a subdirectory with the checkout's name": {
			[]step{{files: "ops/compose.yaml", in: "ops"}, {in: "ops"}}, "ops/compose.yaml",
		},
		"a directory beside this one": {
			[]step{{files: "../stage/compose.yaml", in: "ops"}, {in: "ops"}}, "../stage/compose.yaml",
		},
		"another name in the file": {
			[]step{{files: "prod.yaml named.yaml"}, {unnamed: true}}, "prod.yaml named.yaml .env",
		},
		"COMPOSE_FILE for development": {
			[]step{{files: both}, {dotEnv: "COMPOSE_FILE=compose.yaml"}},
			"stack shop was last deployed with compose.yaml, prod.yaml, but COMPOSE_FILE in .env names compose.yaml: " +
				"choose with --compose-file",
		},
		"a missing file": {
			[]step{named, {remove: "prod.yaml"}},
			"stack shop was last deployed with prod.yaml, which is missing here: add that file, or name others with " +
				"--compose-file",
		},
		"a missing env file": {
			[]step{named, {remove: "prod.env"}},
			"stack shop was last deployed with prod.env, which is missing here: add that file, or name others with " +
				"--env-file",
		},
		"a deployer's files": {
			[]step{{files: both}, {files: "-", byDeployer: true}, {}},
			"a deployer has chosen the files of stack shop: if they are right, add --compose-file " +
				"compose.yaml,prod.yaml this once",
		},
		"a deployer's files, confirmed": {[]step{{files: both}, {files: both, byDeployer: true}, {}}, both + " .env"},
	} {
		t.Run(name, func(t *testing.T) {
			var last state.StackInputs
			var got string
			for _, s := range c.steps {
				dir := writeCheckout(t)
				t.Chdir(filepath.Join(dir, s.in))
				if err := os.WriteFile(filepath.Join(dir, ".env"), []byte(s.dotEnv), 0o600); err != nil {
					t.Fatal(err)
				}
				if s.remove != "" {
					os.Remove(s.remove)
				}

				last.ByDeployer = last.ByDeployer || s.byDeployer
				from := Source{
					Files: strings.Fields(s.files), EnvFiles: strings.Fields(s.envFiles), Env: strings.Fields(s.env),
					Stdin: strings.NewReader("services: {web: {image: piped}}"), NameFromDir: true,
					Recall: func(stack string) state.StackInputs {
						return map[string]state.StackInputs{"shop": last}[stack]
					},
				}
				for i := range from.Files {
					from.Files[i] = strings.Replace(from.Files[i], "DIR", dir, 1)
				}
				if !s.unnamed {
					from.Stack = "shop"
				}

				stack, err := Load(t.Context(), from)
				if err != nil {
					got = fmt.Sprint(err)
					break
				}
				if stack.Name != "shop" {
					t.Errorf("the stack is called %s, want shop", stack.Name)
				}
				last = stack.Inputs.Record
				got = filepath.ToSlash(strings.Join(stack.Inputs.Read, " "))
			}

			if got != c.want {
				t.Errorf("got %q, want %q", got, c.want)
			}
		})
	}
}

// A stack that its files name is read twice, but the standard input only once.
func TestRecallWithStandardInput(t *testing.T) {
	t.Chdir(writeCheckout(t))
	stack, err := Load(t.Context(), Source{
		Files: []string{"-"}, Stdin: strings.NewReader("name: shop\nservices: {web: {image: web}}"),
		Recall: func(string) state.StackInputs { return state.StackInputs{EnvFiles: []string{"prod.env"}} },
	})
	if err != nil {
		t.Fatal(err)
	}
	if got := fmt.Sprint(stack.Inputs.Read); len(stack.Services) != 1 || got != "[prod.env]" {
		t.Errorf("got %d services from %s, want one, and prod.env", len(stack.Services), got)
	}
}
