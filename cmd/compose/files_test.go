package compose

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// TestFilesChosen: if no file is named, the files, the profiles and the stack's name are those that docker compose
// would choose.
func TestFilesChosen(t *testing.T) {
	service := func(name string) string { return "services: {" + name + ": {image: x}}\n" }
	named := "name: shop\n" + service("web")
	const twoNames = "compose.yml:1: the file names the stack shop, but COMPOSE_PROJECT_NAME says market: add the one"
	for name, test := range map[string]struct {
		files         map[string]string
		env, envFiles []string
		stack         string
		named         []string // --compose-file
		want          string   // "STACK: SERVICES", or the error
		note          string
	}{
		"one": {files: map[string]string{"compose.yml": named}, want: "shop: web"},
		"override": {
			files: map[string]string{"compose.yml": named, "compose.override.yml": service("debug")},
			want:  "shop: debug web",
			note:  "compose.override.yml is read after compose.yml",
		},
		"old override": {
			files: map[string]string{"docker-compose.yml": named, "docker-compose.override.yaml": service("debug")},
			want:  "shop: debug web",
			note:  "is read after",
		},
		"override unasked": {
			files: map[string]string{"compose.yml": named, "compose.override.yml": service("debug")},
			named: []string{"compose.yml"},
			want:  "shop: web",
		},
		"two names": {
			files: map[string]string{"compose.yaml": named, "docker-compose.yml": service("old")},
			want:  "shop: web",
			note:  "compose.yaml is read and docker-compose.yml is not",
		},
		"in .env": {
			files: map[string]string{"compose.yml": named, "extra.yml": service("mail"),
				".env": "COMPOSE_FILE=compose.yml:extra.yml\n"},
			want: "shop: mail web",
		},
		"separator": {
			files: map[string]string{"compose.yml": named, "extra.yml": service("mail"),
				".env": "COMPOSE_PATH_SEPARATOR=;\nCOMPOSE_FILE=compose.yml;extra.yml\n"},
			want: "shop: mail web",
		},
		"environment wins": {
			files: map[string]string{"compose.yml": named, "extra.yml": service("mail"),
				".env": "COMPOSE_FILE=extra.yml\n"},
			env:  []string{"COMPOSE_FILE=compose.yml"},
			want: "shop: web",
		},
		"named files win": {
			files: map[string]string{"compose.yml": named, "extra.yml": service("mail")},
			env:   []string{"COMPOSE_FILE=extra.yml"},
			named: []string{"compose.yml"},
			want:  "shop: web",
		},
		"no override then": {
			files: map[string]string{"compose.yml": named, "compose.override.yml": service("debug")},
			env:   []string{"COMPOSE_FILE=compose.yml"},
			want:  "shop: web",
		},
		"other directory": {
			files: map[string]string{"prod/compose.yml": "name: ${WHO}\nservices: {web: {image: x}}\n",
				"prod/.env": "WHO=there\nB=2\n", ".env": "COMPOSE_FILE=prod/compose.yml\nB=1\n"},
			want: "there: web",
		},
		"missing": {
			files: map[string]string{"compose.yml": named, ".env": "COMPOSE_FILE=compose.yml;extra.yml\n"},
			want:  `COMPOSE_FILE: stat compose.yml;extra.yml: no such file or directory: separate the files by ":"`,
		},
		"none": {want: "there is no Compose file here"},
		"profiles": {
			files: map[string]string{"compose.yml": named + "  \n",
				"extra.yml": "services: {tools: {image: x, profiles: [debug]}}\n",
				".env":      "COMPOSE_FILE=compose.yml:extra.yml\nCOMPOSE_PROFILES=debug\n"},
			want: "shop: tools web",
		},
		"project name": {
			files: map[string]string{"compose.yml": service("web"), ".env": "COMPOSE_PROJECT_NAME=market\n"},
			want:  "market: web",
		},
		"two stack names": {
			files: map[string]string{"compose.yml": named, ".env": "COMPOSE_PROJECT_NAME=market\n"},
			want:  twoNames,
		},
		"one from the environment": {
			files: map[string]string{"compose.yml": named},
			env:   []string{"COMPOSE_PROJECT_NAME=market"},
			want:  twoNames,
		},
		"one from --env-file": {
			files:    map[string]string{"compose.yml": named, "staging.env": "COMPOSE_PROJECT_NAME=market\n"},
			envFiles: []string{"staging.env"},
			want:     twoNames,
		},
		"the command line chooses": {
			files: map[string]string{"compose.yml": named, ".env": "COMPOSE_PROJECT_NAME=market\n"},
			stack: "market",
			want:  "market: web",
		},
		"the same name twice": {
			files: map[string]string{"compose.yml": "name: ${COMPOSE_PROJECT_NAME:-shop}\n" + service("web")},
			env:   []string{"COMPOSE_PROJECT_NAME=market"},
			want:  "market: web",
		},
		"wrong name": {
			files: map[string]string{"compose.yml": "name: a b\n" + service("web")},
			want:  `compose.yml:1: invalid stack name: "a b"`,
		},
		"long name": {
			files: map[string]string{"compose.yml": "name: " + strings.Repeat("a", 62) + "\n" + service("web")},
			want: `compose.yml:1: invalid stack name: "` + strings.Repeat("a", 62) +
				`": it has 62 characters, but at most 61`,
		},
		"wrong variable": {
			files: map[string]string{"compose.yml": service("web")},
			env:   []string{"COMPOSE_PROJECT_NAME=a b"},
			want:  `COMPOSE_PROJECT_NAME: invalid stack name: "a b"`,
		},
		".env switched off": {
			files: map[string]string{"compose.yml": named, ".env": "COMPOSE_FILE=nowhere\n"},
			env:   []string{"COMPOSE_DISABLE_ENV_FILE=1"},
			want:  "shop: web",
		},
		".env is a dir": {files: map[string]string{"compose.yml": named, ".env/bin/python": ""}, want: "shop: web"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Chdir(t.TempDir())
			for file, text := range test.files {
				if err := os.MkdirAll(filepath.Dir(file), 0o700); err != nil {
					t.Fatal(err)
				}
				if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
					t.Fatal(err)
				}
			}
			stack, err := Load(t.Context(), Source{
				Files: slices.Clone(test.named), Env: test.env, EnvFiles: test.envFiles, Stack: test.stack,
			})
			if err != nil {
				if !strings.Contains(err.Error(), test.want) {
					t.Errorf("got %q, want %q", err, test.want)
				}
				return
			}
			got := stack.Name + ":"
			for _, s := range stack.Services {
				got += " " + s.Key
			}
			if got != test.want {
				t.Errorf("got %q, want %q", got, test.want)
			}
			if said := strings.Join(stack.Notes, "\n"); (said == "") != (test.note == "") || !strings.Contains(said,
				test.note) {
				t.Errorf("notes %q, want %q", said, test.note)
			}
		})
	}
}
