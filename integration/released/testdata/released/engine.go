package main

import (
	"context"
	"encoding/json"
	"errors"
	"os"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/image"
	"github.com/docker/docker/api/types/volume"
	"github.com/docker/docker/client"
)

// engine prints what the engine of a running node says about its images, volumes and containers, by name.
func engine(args []string) error {
	ctx := context.Background()
	node, err := client.NewClientWithOpts(client.WithHost("unix://"+args[0]), client.WithAPIVersionNegotiation())
	if err != nil {
		return err
	}
	defer node.Close()
	images, volumes, containers := map[string]any{}, map[string]any{}, map[string]any{}
	imageList, errImages := node.ImageList(ctx, image.ListOptions{})
	volumeList, errVolumes := node.VolumeList(ctx, volume.ListOptions{})
	containerList, errContainers := node.ContainerList(ctx, container.ListOptions{All: true})
	if err := errors.Join(errImages, errVolumes, errContainers); err != nil {
		return err
	}
	for _, i := range imageList {
		if images[i.ID], err = node.ImageInspect(ctx, i.ID); err != nil {
			return err
		}
	}
	for _, v := range volumeList.Volumes {
		if v.Labels["meshswarm.task"] == "" { // the others have secrets, and end with their task
			volumes[v.Name] = v
		}
	}
	for _, c := range containerList {
		whole, err := node.ContainerInspect(ctx, c.ID)
		if err != nil {
			return err
		}
		if whole.State.Running { // it does not run where the folder is opened
			whole.State, whole.NetworkSettings = nil, nil
		}
		containers[whole.Name[1:]] = whole
	}
	lines := json.NewEncoder(os.Stdout)
	lines.SetEscapeHTML(false)
	return errors.Join(
		lines.Encode(map[string]any{"Kind": "engine images", "Object": images}),
		lines.Encode(map[string]any{"Kind": "engine volumes", "Object": volumes}),
		lines.Encode(map[string]any{"Kind": "engine containers", "Object": containers}),
	)
}
