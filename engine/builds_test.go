package engine_test

import (
	"archive/tar"
	"bytes"
	"io"
	"strings"
	"testing"

	"github.com/docker/docker/api/types"
	buildtypes "github.com/docker/docker/api/types/build"
	"github.com/docker/docker/api/types/filters"
)

// TestBuildRoutes: Docker's client builds, counts and prunes; BuildKit's is told what to use.
func TestBuildRoutes(t *testing.T) {
	e, ctx := newEngine(t, testProgram(t), nil), t.Context()
	build := func() error {
		const text = "FROM " + testImage + " AS a\nCOPY Dockerfile /\nFROM scratch\nCOPY --from=a Dockerfile /f\n"
		var b bytes.Buffer
		w := tar.NewWriter(&b)
		_ = w.WriteHeader(&tar.Header{Name: "Dockerfile", Size: int64(len(text))})
		_, _ = io.WriteString(w, text)
		w.Close()
		r, err := e.ImageBuild(ctx, &b, buildtypes.ImageBuildOptions{Tags: []string{"built"}})
		if err != nil {
			return err
		}
		defer r.Body.Close()
		out, err := io.ReadAll(r.Body)
		if !bytes.Contains(out, []byte("Successfully tagged built:latest")) {
			t.Fatalf("%s", out)
		}
		return err
	}
	if err := build(); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		options buildtypes.CachePruneOptions
		records int
	}{
		{buildtypes.CachePruneOptions{Filters: filters.NewArgs(filters.Arg("until", "24h"))}, 1},
		{buildtypes.CachePruneOptions{Filters: filters.NewArgs(filters.Arg("label", "a"))}, 1},
		{buildtypes.CachePruneOptions{MaxUsedSpace: 1 << 30}, 1},
		{buildtypes.CachePruneOptions{}, 0},
	} {
		report, err := e.BuildCachePrune(ctx, c.options)
		if err != nil {
			t.Fatal(err)
		}
		usage, err := e.DiskUsage(ctx, types.DiskUsageOptions{})
		if err != nil || len(usage.BuildCache) != c.records || (report.SpaceReclaimed > 0) != (c.records == 0) {
			t.Errorf("prune with %+v: %+v, then %d records: %v", c.options, report, len(usage.BuildCache), err)
		}
	}
	if _, err := e.ImageInspect(ctx, "built"); err != nil {
		t.Errorf("the image has gone with the cache: %v", err)
	}

	if ping, err := e.Ping(ctx); err != nil || ping.BuilderVersion != buildtypes.BuilderV1 {
		t.Errorf("ping: %+v, %v", ping, err)
	}
	if err := e.BuildCancel(ctx, "id"); err == nil || !strings.Contains(err.Error(), "`meshswarm build`") {
		t.Errorf("a route of BuildKit: %v", err)
	}
}
