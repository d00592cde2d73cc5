package engines

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/filters"
	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
)

// BenchmarkCreateToRunning reports the medians of how long containers take to start, one after another: by the engine
// alone (create and start, in its default network and in none), and as a service of an idle swarm (from the request
// until the API shows the task as running). Use -bench CreateToRunning -benchtime 30x.
func BenchmarkCreateToRunning(b *testing.B) {
	l := lab.New(b, 3, 1)
	engine, swarmed := lab.Connect(b, l.Engine), lab.Connect(b, l.Socket(1))
	l.On(b, 1, "network", "create", "app")
	took := map[string][]time.Duration{}
	for i := range b.N {
		took["bridge"] = append(took["bridge"], runAlone(b, engine, "bridge"))
		took["none"] = append(took["none"], runAlone(b, engine, "none"))
		took["service"] = append(took["service"], runAsService(b, swarmed, fmt.Sprint("one", i), "node1"))
	}
	median := func(of string) float64 {
		slices.Sort(took[of])
		return float64(took[of][len(took[of])/2].Microseconds()) / 1000
	}
	b.ReportMetric(median("bridge"), "bridge-ms/p50")
	b.ReportMetric(median("none"), "none-ms/p50")
	b.ReportMetric(median("service"), "service-ms/p50")
	b.ReportMetric(median("service")-median("bridge"), "more-ms/p50")
}

// runAlone lets the engine create and start a container, and returns how long that took.
func runAlone(b *testing.B, c *client.Client, network container.NetworkMode) time.Duration {
	b.Helper()
	begin := time.Now()
	made, err := c.ContainerCreate(b.Context(), &container.Config{Image: images.Probe},
		&container.HostConfig{NetworkMode: network}, nil, nil, "")
	if err != nil {
		b.Fatal(err)
	}
	if err := c.ContainerStart(b.Context(), made.ID, container.StartOptions{}); err != nil {
		b.Fatal(err)
	}
	took := time.Since(begin)
	if err := c.ContainerRemove(b.Context(), made.ID, container.RemoveOptions{Force: true}); err != nil {
		b.Fatal(err)
	}
	return took
}

// runAsService creates a service on a node, waits until its task runs, and returns how long that took. Then it removes
// the service and waits until nothing is left of it.
func runAsService(b *testing.B, c *client.Client, name, node string) time.Duration {
	b.Helper()
	ctx, cancel := context.WithTimeout(b.Context(), time.Minute)
	defer cancel()
	begin := time.Now()
	grace := time.Duration(0)
	made, err := c.ServiceCreate(ctx, swarm.ServiceSpec{
		Name: name,
		TaskTemplate: swarm.TaskSpec{
			ContainerSpec: &swarm.ContainerSpec{Image: images.Probe, StopGracePeriod: &grace},
			Networks:      []swarm.NetworkAttachmentConfig{{Target: "app"}},
			Placement:     &swarm.Placement{Constraints: []string{"node.hostname==" + node}},
		},
	}, swarm.ServiceCreateOptions{})
	if err != nil {
		b.Fatal(err)
	}
	tasks := func() []swarm.Task {
		list, err := c.TaskList(ctx, swarm.TaskListOptions{Filters: filters.NewArgs(filters.Arg("service", made.ID))})
		if err != nil {
			b.Fatal(err)
		}
		return list
	}
	tick := time.NewTicker(2 * time.Millisecond)
	defer tick.Stop()
	for list := tasks(); len(list) != 1 || list[0].Status.State != swarm.TaskStateRunning; list = tasks() {
		<-tick.C
	}
	took := time.Since(begin)
	if err := c.ServiceRemove(ctx, made.ID); err != nil {
		b.Fatal(err)
	}
	for tick.Reset(50 * time.Millisecond); ; {
		_, _, err := c.ServiceInspectWithRaw(ctx, made.ID, swarm.ServiceInspectOptions{})
		list, err2 := c.TaskList(ctx, swarm.TaskListOptions{})
		left := slices.ContainsFunc(list, func(t swarm.Task) bool { return t.ServiceID == made.ID })
		if cerrdefs.IsNotFound(err) && err2 == nil && !left {
			return took
		}
		if err := context.Cause(ctx); err != nil {
			b.Fatal(err)
		}
		<-tick.C
	}
}
