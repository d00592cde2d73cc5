package subject

import (
	"context"
	"io"
	"os"

	"github.com/docker/docker/api/types/filters"
	"github.com/docker/docker/api/types/image"
	dockernet "github.com/docker/docker/api/types/network"
	"github.com/docker/docker/client"
)

var networkOptions = dockernet.CreateOptions{Driver: "overlay"}

func ofService(id string) filters.Args { return filters.NewArgs(filters.Arg("service", id)) }

// ImageName is the image of all tasks. It contains the benchmark's program, which waits.
const ImageName = "meshswarm-bench:1"

// LoadImage loads the tasks' image into the engine of DOCKER_HOST, or the machine's.
func LoadImage(ctx context.Context) error {
	program, err := os.ReadFile("/proc/self/exe")
	if err != nil {
		return err
	}
	root, err := archive("bench", program)
	if err != nil {
		return err
	}
	engine, err := client.NewClientWithOpts(client.FromEnv, client.WithAPIVersionNegotiation())
	if err != nil {
		return err
	}
	defer engine.Close()
	answer, err := engine.ImageImport(ctx, image.ImportSource{Source: root, SourceName: "-"}, ImageName,
		image.ImportOptions{Changes: []string{`CMD ["/bench","wait"]`}})
	if err != nil {
		return err
	}
	defer answer.Close()
	// The engine has the image when its response is complete.
	_, err = io.Copy(io.Discard, answer)
	return err
}
