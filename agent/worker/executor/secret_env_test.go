package executor

import (
	"strings"
	"testing"
	"time"

	"github.com/docker/docker/api/types/container"
	dockerspec "github.com/moby/docker-image-spec/specs-go/v1"
)

func TestCommandOf(t *testing.T) {
	var image dockerspec.DockerOCIImageConfig
	image.Entrypoint, image.Cmd = []string{"entry"}, []string{"cmd"}
	for want, cfg := range map[string]container.Config{
		"entry cmd": {},
		"entry arg": {Cmd: []string{"arg"}},
		"own":       {Entrypoint: []string{"own"}},
		"own arg":   {Entrypoint: []string{"own"}, Cmd: []string{"arg"}},
		"arg":       {Entrypoint: []string{""}, Cmd: []string{"arg"}},
		"cmd":       {Entrypoint: []string{}},
	} {
		if got := strings.Join(commandOf(&cfg, &image), " "); got != want {
			t.Errorf("%q, want %q", got, want)
		}
	}
}

func TestCheckWithVariables(t *testing.T) {
	var image dockerspec.DockerOCIImageConfig
	if got := checkWithVariables(nil, &image); got != nil {
		t.Errorf("without a check: %v", got)
	}
	image.Shell = []string{"bash", "-c"}
	image.Healthcheck = &container.HealthConfig{Test: []string{"CMD-SHELL", "a b"}, Interval: time.Second, Retries: 9}
	got := checkWithVariables(&container.HealthConfig{Retries: 2}, &image)
	if strings.Join(got.Test, " ") != `CMD /dev/secret-env --quoted "bash" "-c" "a\x20b"` ||
		got.Interval != time.Second || got.Retries != 2 {
		t.Errorf("the image's check: %+v", got)
	}
	if off := (&container.HealthConfig{Test: []string{"NONE"}}); checkWithVariables(off, &image) != off {
		t.Error("a check that is off was changed")
	}
}
