package executor

import (
	"context"
	"fmt"
	"maps"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/versions"
	"github.com/docker/docker/api/types/volume"
	"github.com/docker/go-units"

	"github.com/meshswarm/meshswarm/state/reason"
)

// Podman refuses or drops some options of volumes. This file gives them a form that it applies.

// createVolume creates a volume with options that a user has chosen.
func (ec *engineClient) createVolume(ctx context.Context, o volume.CreateOptions) (volume.Volume, error) {
	if o.DriverOpts["type"] != "tmpfs" || o.DriverOpts["o"] == "" {
		return ec.api.VolumeCreate(ctx, o)
	}

	info, err := ec.info(ctx)
	if err != nil {
		return volume.Volume{}, err
	}
	if info.Podman && versions.LessThan(info.ServerVersion, "5") {
		o.DriverOpts = maps.Clone(o.DriverOpts)
		o.DriverOpts["o"] = sizeInBlocks(o.DriverOpts["o"], info.MemTotal)
	}
	return ec.api.VolumeCreate(ctx, o)
}

// sizeInBlocks replaces the size among the options of a tmpfs by nr_blocks, which is the same limit in pages. Podman 4
// takes any size for a quota on its disk. memory is the machine's, in bytes. A size that cannot be read stays, so that
// Podman refuses it.
func sizeInBlocks(options string, memory int64) string {
	all := strings.Split(options, ",")
	for i, option := range all {
		text, isSize := strings.CutPrefix(option, "size=")
		if !isSize {
			continue
		}

		size, err := units.RAMInBytes(text)
		if percent, isShare := strings.CutSuffix(text, "%"); isShare {
			size, err = strconv.ParseInt(percent, 10, 16)
			size = size * memory / 100
		}
		if err == nil && size >= 0 {
			page := int64(os.Getpagesize())
			all[i] = fmt.Sprint("nr_blocks=", (size+page-1)/page)
		}
	}
	return strings.Join(all, ",")
}

// keepVolumeOptions changes the mounts of volumes whose options Podman would ignore. It applies none to an unnamed
// volume, and its bind mount of a named one clears noexec.
func (ec *engineClient) keepVolumeOptions(ctx context.Context, h *container.HostConfig) error {
	var kept []mount.Mount
	for _, m := range h.Mounts {
		var converted bool
		var err error
		switch {
		case m.Type != mount.TypeVolume:
		case m.Source == "":
			converted, err = unnamedAsTmpfs(h, m)
		default:
			converted, err = ec.bindWithoutExec(ctx, h, m)
		}

		if err != nil {
			return err
		}
		if !converted {
			kept = append(kept, m)
		}
	}

	h.Mounts = kept
	return nil
}

// unnamedAsTmpfs adds a tmpfs to h in place of an unnamed volume of that type, which no other container shares anyway.
// It refuses an unnamed volume with other options.
func unnamedAsTmpfs(h *container.HostConfig, m mount.Mount) (converted bool, _ error) {
	if m.VolumeOptions == nil || m.VolumeOptions.DriverConfig == nil || len(m.VolumeOptions.DriverConfig.Options) == 0 {
		return false, nil
	}
	given := m.VolumeOptions.DriverConfig.Options
	if given["type"] != "tmpfs" {
		return false, reason.Errorf("Podman ignores the options of the unnamed volume at %s: give it a name", m.Target)
	}

	options := strings.FieldsFunc(given["o"], func(r rune) bool { return r == ',' })
	if m.ReadOnly {
		options = append(slices.DeleteFunc(options, func(o string) bool { return o == "ro" || o == "rw" }), "ro")
	}
	if h.Tmpfs == nil {
		h.Tmpfs = map[string]string{}
	}
	h.Tmpfs[m.Target] = strings.Join(options, ",")
	return true, nil
}

// bindWithoutExec adds the older form of a mount (HostConfig.Binds) to h if its volume has noexec, and repeats the
// option there. It asks the engine, because the mount need not have the options of a volume that existed before.
func (ec *engineClient) bindWithoutExec(
	ctx context.Context, h *container.HostConfig, m mount.Mount,
) (converted bool, _ error) {
	v, _, err := inspectVolume(ctx, ec.api, m.Source)
	if err != nil || !slices.Contains(strings.Split(v.Options["o"], ","), "noexec") {
		return false, err
	}
	if strings.Contains(m.Target, ":") {
		return false, reason.Errorf("Podman ignores noexec of volume %s at a path with a colon", m.Source)
	}

	h.Binds = append(h.Binds, volumeBind(m)+",noexec")
	return true, nil
}

// volumeBind returns the mount of a named volume as SOURCE:TARGET:OPTIONS.
func volumeBind(m mount.Mount) string {
	options := "rw"
	if m.ReadOnly {
		options = "ro"
	}
	if m.VolumeOptions != nil && m.VolumeOptions.NoCopy {
		options += ",nocopy"
	}
	return m.Source + ":" + m.Target + ":" + options
}
