// Command load builds the example images, or some of them, and loads them into the engine of DOCKER_HOST. That can be
// a node's socket.
//
//	go run ./integration/internal/images/load [-dir BUILD-DIR] [-make] [IMAGE…]
package main

import (
	"context"
	"flag"
	"fmt"
	"os"
	"os/signal"

	"github.com/docker/docker/client"
	"github.com/meshswarm/meshswarm/integration/internal/images"
)

func main() {
	dir := flag.String("dir", "bin/images", "build directory")
	source := flag.String("source", ".", "the repository's root")
	only := flag.Bool("make", false, "only make the images' files")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	builder := images.Builder{Dir: *dir, Source: *source, Out: os.Stderr}
	var err error
	if *only {
		err = builder.Ensure(ctx, nil, flag.Args()...)
	} else {
		err = load(ctx, builder, flag.Args())
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func load(ctx context.Context, builder images.Builder, names []string) error {
	engine, err := client.NewClientWithOpts(client.FromEnv, client.WithAPIVersionNegotiation())
	if err != nil {
		return err
	}
	defer engine.Close()
	return builder.Ensure(ctx, engine, names...)
}
