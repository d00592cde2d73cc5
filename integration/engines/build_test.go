package engines

import (
	"crypto/rand"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

// buildNode is a node, and the environment of the commands that build on it.
type buildNode struct {
	*lab.SoleNode
	env []string
}

// try runs a script in a directory with files. There, `m` is meshswarm with the node.
func (n buildNode) try(t *testing.T, files map[string]string, script string) (string, error) {
	t.Helper()
	dir := t.TempDir()
	for name, text := range files {
		path := filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	return lab.Command("sh", n.env, "-ec", `cd "$0"; m() { "$BINARY" "$@"; }; `+script, dir)
}

func (n buildNode) must(t *testing.T, files map[string]string, script string) string {
	t.Helper()
	out, err := n.try(t, files, script)
	if err != nil {
		t.Fatalf("%s\n%v\n%s", script, err, out)
	}
	return out
}

// refuses runs a script that must fail with a text, before a step of a build.
func (n buildNode) refuses(t *testing.T, files map[string]string, script, want string) {
	t.Helper()
	if out, err := n.try(t, files, script); err == nil || !strings.Contains(out, want) ||
		strings.Contains(out, "Building image") {
		t.Errorf("%s\n%v, want %q:\n%s", script, err, want, out)
	}
}

// warns runs a script that must succeed, and print all of the texts.
func (n buildNode) warns(t *testing.T, files map[string]string, script string, want ...string) {
	t.Helper()
	out := n.must(t, files, script)
	for _, text := range want {
		if !strings.Contains(out, text) {
			t.Errorf("%s\nwant %q:\n%s", script, text, out)
		}
	}
}

func startBuildNode(t *testing.T, n *lab.SoleNode, args ...string) buildNode {
	t.Helper()
	n.Up(t, append(args, "--listen-addr", lab.Addr(1), "--publish-addr", lab.Addr(1))...)
	root, err := os.Getwd()
	if err != nil {
		t.Fatal(err)
	}
	return buildNode{n, []string{
		"BINARY=" + n.Binary, "MESHSWARM_HOST=" + n.Host, "DOCKER_HOST=" + n.Host, "DOCKER_CONFIG=" + t.TempDir(),
		"EXAMPLE=" + filepath.Join(root, "examples/build/compose.yaml"), "BASE=" + images.Tools, "TOKEN=sesame",
	}}
}

// TestBuildAsAccount has the commands on the node of an account without Docker, root and a range of user IDs. What
// Dockerfiles mean is tested in integration/builds.
//
//test:tags own-engine
func TestBuildAsAccount(t *testing.T) {
	skiptest.NotInCI(t)
	create := lab.NewSoleNode
	if os.Geteuid() == 0 {
		create = lab.NewAccountNode
	}
	n := startBuildNode(t, create(t, &lab.Lab{Binary: lab.Binary(t)}), "--runtime", "builtin")
	n.must(t, nil, "docker -H "+lab.EngineHost(t)+" save $BASE | m image load")
	for name, test := range map[string]func(*testing.T, buildNode){
		"example": testBuildExample, "compose": testBuildKeys, "registry": testPushAndPrivateBase,
		"users": testWhoMayBuild, "same": testSameImage,
	} {
		t.Run(name, func(t *testing.T) { t.Parallel(); test(t, n) })
	}
}

func testBuildExample(t *testing.T, n buildNode) {
	deploy := func() (versionAndTasks string) {
		n.must(t, nil, `m deploy --compose-file "$EXAMPLE" hello`)
		lab.Eventually(t, time.Minute, "the page", func() error {
			page, err := lab.Fetch("http://"+lab.Addr(1)+":8080", 10*time.Second)
			if err == nil && !strings.Contains(page, "Hello from an image") {
				err = fmt.Errorf("it is %q", page)
			}
			return err
		})
		return n.Do(t, "service", "inspect", "--format", "{{.Version.Index}} ", "hello_web") +
			n.Do(t, "service", "ps", "--quiet", "hello_web")
	}
	first := deploy()
	second := deploy()
	if first != second {
		t.Errorf("an unchanged build has changed the service from\n%s\nto\n%s", first, second)
	}
	if got := n.Do(t, "service", "inspect", "--format", "{{.Spec.TaskTemplate.Placement.Platforms}}",
		"hello_web"); got != "[{"+runtime.GOARCH+" linux}]" {
		t.Errorf("the service may run on %s", got)
	}
}

func testBuildKeys(t *testing.T, n buildNode) {
	files := map[string]string{"art/logo": "png", "base/Dockerfile": "FROM " + images.Tools + "\nENV FROM_BASE=yes",
		"compose.yaml": `
x-build: &build
  dockerfile_inline: |
    FROM parent AS wanted
    ARG TOKEN_LENGTH
    COPY --from=art logo /
    RUN --mount=type=secret,id=key test "$$FROM_BASE $$(cat /logo) $$(busybox wc -c </run/secrets/key)" = \
      "yes png $$TOKEN_LENGTH" && test $$(ulimit -n) = 99
    RUN busybox grep 10.0.0.9 /etc/hosts && busybox df -k /dev/shm | busybox grep 8192
    FROM wanted
    RUN false
  target: wanted
  args: {TOKEN_LENGTH: 6}
  secrets: [{source: token, target: key}]
  additional_contexts: {art: ./art, parent: "service:zbase"}
  extra_hosts: {db: 10.0.0.9}
  ulimits: {nofile: 99}
  shm_size: 8M
  network: none
  labels: {team: shop}
  tags: [more:1]
services:
  a: {build: *build, scale: 0}
  b: {build: *build, scale: 0}
  zbase: {build: base, scale: 0}
secrets: {token: {environment: TOKEN}}`}
	out := n.must(t, files, `m deploy --build keys
		test "$(m image inspect -f '{{.ID}} {{.Config.Labels.team}}' more:1 keys-a keys-b | uniq | grep -c shop)" = 1
		test -z "$(m secret ls --quiet)"`)
	if strings.Count(out, "Building image") != 2 {
		t.Errorf("two services with one build:\n%s", out)
	}
	n.refuses(t, map[string]string{"Dockerfile": "FROM scratch", "compose.yaml": `services:
  a: {build: .}
  b: {build: {context: ., ssh: [default]}}`}, "m deploy --build ssh", "compose.yaml:3: service b: build ssh-b")
}

// testSameImage: services that are pinned to an image stay as they are if a build gives the same image.
func testSameImage(t *testing.T, n buildNode) {
	n.env = append(slices.Clip(n.env), newPrivateRegistry(t).env...)
	files := map[string]string{"Dockerfile": "FROM scratch\nCOPY Dockerfile /same", "compose.yaml": `services:
  web: {image: "$R/same:1", build: ., scale: 0}
  worker: {image: "$R/same:1", scale: 0}`}
	out := n.must(t, files, "m build -q -t $R/same:1 .; m deploy --no-build same; m deploy same; m stack rm same")
	if strings.Contains(out, "Updating service") {
		t.Errorf("the image is the same:\n%s", out)
	}
}

func testPushAndPrivateBase(t *testing.T, n buildNode) {
	r := newPrivateRegistry(t)
	n.env = append(slices.Clip(n.env), r.env...)
	files := map[string]string{"Dockerfile": "FROM scratch\nCOPY text /", "text": rand.Text()}
	n.refuses(t, files, "m build -q -t $R/base:1 . && m image push $R/base:1", "push access denied")
	out := n.must(t, files, `echo $TOKEN | m login --username anna --password-stdin $R
		m image push $R/base:1; m image rm $R/base:1
		printf 'ARG R\nFROM $R/base:1\nCOPY Dockerfile /' | m image build --pull -f - --build-arg R -t a -t $R/base:2 .
		docker push $R/base:2; m image inspect a`)
	if strings.Count(out, ": Pushed") != 2 || !strings.Contains(out, "Layer already exists") {
		t.Errorf("two pushes with one new layer each:\n%s", out)
	}

	// The leader keeps a private image that no task has pulled. Its own image is no substitute for the registry's word.
	files["compose.yaml"] = `services: {a: {image: "$R/base:1", scale: 0}, b: {image: "$R/base:2", scale: 0}}`
	const deploy = "m deploy --detach --with-registry-auth private"
	n.must(t, files, deploy+`
		for i in $(seq 300); do
			m image inspect $(m service inspect private_a | grep -om1 "$R/base:1@sha256:[0-9a-f]*") && exit; sleep .2
		done; false`)
	const update = "m service update -d --with-registry-auth --image $R/base:2 "
	for _, status := range []int64{http.StatusTooManyRequests, http.StatusBadGateway, http.StatusForbidden} {
		r.trouble.Store(status)
		n.refuses(t, files, deploy, "come back tomorrow")
		n.refuses(t, files, update+"private_b", "may be an old one")
		n.refuses(t, files, update+"private_a", "may be an old one")
	}
	n.must(t, files, "m deploy --detach --resolve-image changed private; m stack rm private")
}

func testWhoMayBuild(t *testing.T, n buildNode) {
	files := map[string]string{"Dockerfile": "FROM scratch\nCOPY Dockerfile /"}
	const build = `m -H ./file build --secret id=TOKEN --build-arg TOKEN .`
	n.must(t, files, "m access add --role admin --output file ada; "+build)
	n.refuses(t, files, "m access add --role viewer --output file vic; "+build, "this is for admins")
	if audit, err := os.ReadFile(filepath.Join(n.Dir, "d", "audit.log")); !strings.Contains(string(audit), "build") ||
		strings.Contains(string(audit), "sesame") {
		t.Errorf("the audit log, %v:\n%s", err, audit)
	}
}

// TestBuildOnDocker: BuildKit gets secrets through the node, and nothing that it would put into the image.
func TestBuildOnDocker(t *testing.T) {
	e := newEngine(t)
	e.load(t, images.Tools)
	n := startBuildNode(t, lab.NewSoleNode(t, &lab.Lab{Binary: lab.Binary(t)}), "--docker-host", e.host())
	files := map[string]string{
		"Dockerfile": "FROM " + images.Tools + "\nCOPY . /context\n" +
			"RUN --mount=type=secret,id=token test $(cat /run/secrets/token) = sesame && test ! -e /context/token",
		"compose.yaml": `services: {a: {build: {network: none, secrets: [token]}, scale: 0}}
secrets: {token: {environment: TOKEN}}`,
		"named.yaml": `services: {a: {build: {additional_contexts: {art: .}}}}`,
	}
	n.must(t, files, "m access add --role admin --output ../file ada; m -H ../file deploy --build shop")
	n.refuses(t, files, "m deploy --build -c named.yaml shop", "needs a node with the built-in engine")
}
