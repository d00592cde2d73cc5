package engines

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

// TestDeployerBuilds has the deployers of two stacks on a node with the built-in engine.
//
//test:tags own-engine
func TestDeployerBuilds(t *testing.T) {
	n := startBuildNode(t, lab.NewSoleNode(t, &lab.Lab{Binary: lab.Binary(t)}), "--runtime", "builtin")
	n.must(t, nil, "docker -H "+lab.EngineHost(t)+" save $BASE | m image load")
	testDeployers(t, n)
	if !skiptest.Once() {
		testDeployersLogin(t, n)
	}
}

// testDeployersLogin: the node has a private image, and another stack has a login for it. The deployer needs its own.
func testDeployersLogin(t *testing.T, n buildNode) {
	n.env = append(n.env, newPrivateRegistry(t).env...)
	n.env = append(n.env, "CI="+filepath.Join(t.TempDir(), "ci"), "NO_LOGIN="+t.TempDir())
	files := map[string]string{
		"Dockerfile": "FROM scratch\nCOPY Dockerfile /", "compose.yaml": `services: {a: {image: "$R/a:1", scale: 0}}`,
	}
	n.must(t, files, `m access add --stack blog --output $CI blogger
		echo $TOKEN | m login --username anna --password-stdin $R
		m build -q -t $R/a:1 . && m image push $R/a:1 && m deploy --detach --with-registry-auth private`)
	const build = `echo "FROM $R/a:1" | m -H $CI build -t a -`
	const anonymous = "export DOCKER_CONFIG=$NO_LOGIN; "
	n.refuses(t, files, anonymous+build, "no such token")
	n.refuses(t, files, anonymous+"m -H $CI deploy blog", "compose.yaml:1: ")
	n.must(t, files, anonymous+"echo $TOKEN | m -H $CI login --username anna --password-stdin $R\n"+
		build+"; m -H $CI deploy --with-registry-auth blog")
}

// TestDeployerBuildsOnDocker: the same holds where Docker runs the tasks.
func TestDeployerBuildsOnDocker(t *testing.T) {
	skiptest.NotInCI(t)
	e := newEngine(t)
	e.load(t, images.Tools)
	n := startBuildNode(t, lab.NewSoleNode(t, &lab.Lab{Binary: lab.Binary(t)}), "--docker-host", e.host())
	testDeployers(t, n)
}

// deployersProject keeps a secret in a cache mount and in a step, and has a directory that travels as an image. No
// registry has its names.
var deployersProject = map[string]string{
	"app/Dockerfile": "FROM registry.invalid/base:1\nRUN --mount=type=secret,id=key " +
		"--mount=type=cache,target=/cache cat /run/secrets/key >>/cache/keys && cat /cache/keys >/keys",
	"plain/Dockerfile": "FROM registry.invalid/base:1\nENV PLAIN=yes",
	"large/file":       strings.Repeat("0123456789", 200_000),
	"compose.yaml": `
x-task: &task {command: [busybox, sleep, "1000"], stop_grace_period: 0s,
  deploy: {update_config: {monitor: 1ms}, rollback_config: {monitor: 1ms}}}
services:
  web:
    <<: *task
    image: registry.invalid/web:1
    build: {context: app, secrets: [key], network: none}
    pre_start: [{image: "registry.invalid/web:1", command: [busybox, test, -s, /keys]}]
  plain: {<<: *task, build: plain, volumes: ["./large:/large:ro"]}
  base: {image: "registry.invalid/base:1", scale: 0}
secrets: {key: {environment: KEY}}`,
	"other.yaml": `services: {other: {image: "$IMAGE", scale: 0}}`,
}

func testDeployers(t *testing.T, n buildNode) {
	dir, files := t.TempDir(), deployersProject
	n.env = append(n.env, "SHOP="+filepath.Join(dir, "shop"), "EU="+filepath.Join(dir, "eu"),
		"ADMIN="+filepath.Join(dir, "admin"), "KEY=unused")
	n.must(t, nil, `m access add --stack shop --output $SHOP ci; m access add --stack shop_eu --output $EU eu
		m access add --role admin --output $ADMIN ada
		m image tag $BASE registry.invalid/base:1; m image tag $BASE registry.invalid/tools:1`)
	n.refuses(t, files, "m -H $SHOP build -t web plain", "meshswarm image share registry.invalid/base:1")
	n.must(t, files, `m image share registry.invalid/base:1
		m -H $EU build --secret id=key,env=TOKEN -t registry.invalid/web:1 app`)
	n.refuses(t, files, "echo FROM meshswarm.alt/shop_eu/registry.invalid/web.alt:1 | m -H $SHOP build -t web -",
		"Dockerfile:1: stack shop has no image")

	tasks := func(service string) string { return n.Do(t, "service", "ps", "--quiet", service) }
	keys := func(want string) {
		t.Helper()
		if got := n.must(t, nil, "m service exec shop_web busybox cat /keys"); strings.TrimSpace(got) != want {
			t.Errorf("the image has the keys %q, want %q", got, want)
		}
	}
	n.must(t, files, "KEY=admin m -H $ADMIN deploy --build --wait shop")
	keys("admin")
	plain, admins := tasks("shop_plain"), n.Do(t, "image", "inspect", "--format", "{{.ID}}", "registry.invalid/web:1")
	n.must(t, files, "KEY=shop m -H $SHOP deploy --build --wait shop")
	keys("shop")
	web := tasks("shop_web")
	for _, again := range []string{"-H $SHOP deploy --build", "-H $SHOP deploy", "-H $ADMIN deploy --no-build"} {
		out := n.must(t, files, "m "+again+" --wait shop")
		if tasks("shop_web") != web || tasks("shop_plain") != plain {
			t.Fatalf("%s has replaced tasks:\n%s", again, out)
		}
	}
	n.must(t, nil, `test $(m image inspect -f '{{.ID}}' registry.invalid/web:1) = `+admins+`
		m -H $SHOP stack rollback shop 1`)
	keys("admin")

	n.warns(t, files, "m -H $EU deploy --build --dry-run shop_eu", "as an image", "Nothing was changed")
	n.warns(t, files,
		"KEY=$TOKEN m -H $EU deploy --wait shop_eu; m -H $EU service exec shop_eu_web busybox cat /keys",
		"Sending ./large", "sesame")
	for _, image := range []string{
		"registry.invalid/tools:1", admins, "registry.invalid/base:1@" + admins,
		"meshswarm.alt/shop/registry.invalid/web.alt:1", "meshswarm.alt/shop_eu/registry.invalid/web.alt:1@" + admins,
	} {
		n.refuses(t, files, "IMAGE="+image+" m -H $EU deploy -c other.yaml shop_eu", "other.yaml:1: ")
	}
	n.must(t, nil, "m stack rm shop shop_eu")
}
