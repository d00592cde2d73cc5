package image

import (
	"encoding/json"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/docker/cli/cli/config"

	"github.com/meshswarm/meshswarm/cmd/compose"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
)

func TestBuildGetsOnlyItsLogins(t *testing.T) {
	const a, b = "a.example", "b.example:5000"
	auths := map[string]any{}
	for _, server := range []string{"https://" + a, b, dockerHub} {
		auths[server] = map[string]string{"auth": "dTpw"}
	}
	saved, _ := json.Marshal(map[string]any{"auths": auths})

	before := config.Dir()
	config.SetDir(t.TempDir())
	t.Cleanup(func() { config.SetDir(before) })
	if err := os.WriteFile(filepath.Join(config.Dir(), "config.json"), saved, 0o600); err != nil {
		t.Fatal(err)
	}

	const digest = "@sha256:0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef"
	for name, c := range map[string]struct {
		dockerfile string
		build      compose.Build
		want       []string
	}{
		"no image":       {dockerfile: "FROM scratch AS x\nFROM x\nCOPY . .\nCOPY --from=0 a b"},
		"Docker Hub":     {dockerfile: "FROM me/base" + digest, want: []string{dockerHub}},
		"a similar host": {dockerfile: "FROM data.example/base\nCOPY --from=b.example/x a b"},
		"two registries": {
			dockerfile: "FROM a.example/x:$TARGETARCH\nCOPY --from=" + b + "/y a b", want: []string{a, b},
		},
		"a host in parts": {
			dockerfile: "ARG ZONE\nFROM ${ZONE}.example/x", want: []string{a},
			build: compose.Build{Args: map[string]*string{"ZONE": new("a")}},
		},
		"a frontend":   {dockerfile: "# syntax=me/frontend\nFROM scratch", want: []string{dockerHub}},
		"a comment":    {dockerfile: "# ONBUILD needs " + b + "\nFROM a.example/x", want: []string{a, b}},
		"newer syntax": {dockerfile: "FROM a.example/x\nCOPY --new a b", want: []string{a, dockerHub}},
		"a cache": {
			dockerfile: "FROM scratch", build: compose.Build{CacheFrom: []string{b + "/cache"}}, want: []string{b},
		},
		"a Dockerfile at a URL": {want: []string{a, b, dockerHub}},
	} {
		var files *buildContext
		if c.dockerfile != "" {
			files = &buildContext{text: []byte(c.dockerfile)}
		}

		got := slices.Sorted(maps.Keys(loginsFor(&command.Program{Err: io.Discard}, &c.build, files)))
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: the node gets the logins for %v, want %v", name, got, c.want)
		}
	}
}
