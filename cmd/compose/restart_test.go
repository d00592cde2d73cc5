package compose

import (
	"os"
	"path/filepath"
	"slices"
	"testing"
)

func TestMayFinish(t *testing.T) {
	const text = `
services:
  seed: {image: i}
  scaled: {image: i, scale: 2}
  always: {image: i, restart: always}
  swarm: {image: i, deploy: {replicas: 1}}
  port: {image: i, ports: ["80:80"]}
  site: {image: i, x-web: "a.test:80"}
  db: {image: i}
  migrate: {image: i}
  client:
    image: i
    depends_on:
      db: {condition: service_healthy}
      migrate: {condition: service_completed_successfully}
      seed: {condition: service_started}
jobs:
  job: {image: i, triggers: {manual: true}}
`
	file := filepath.Join(t.TempDir(), "compose.yaml")
	if err := os.WriteFile(file, []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
	stack, err := Load(t.Context(), sourceOf(t, file))
	if err != nil {
		t.Fatal(err)
	}

	var got []string
	for _, s := range stack.Services {
		if s.MayFinish() {
			got = append(got, s.Key)
		}
	}
	slices.Sort(got)
	if want := []string{"client", "scaled", "seed"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
