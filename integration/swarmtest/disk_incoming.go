package swarmtest

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net"
	"slices"
	"time"

	"github.com/meshswarm/meshswarm/agent/snapshot"
	"github.com/meshswarm/meshswarm/agent/volume"
	"github.com/meshswarm/meshswarm/agent/volume/disk"
)

// These methods of memoryDisk fill new volumes, from a snapshot or from another node.

func (d *memoryDisk) Create(ctx context.Context, tag string, volumes []disk.Volume) (volume.Incoming, error) {
	in := &incoming{}
	for _, v := range volumes {
		in.volumes = append(in.volumes, memoryVolume{Volume: v, path: d.paths[v.Name]})
	}
	in.seal = func() error { return d.seal(ctx, tag, in.volumes) }
	return in, d.fault.pass(ctx)
}

func (d *memoryDisk) seal(ctx context.Context, tag string, volumes []memoryVolume) error {
	return d.use(ctx, func() error {
		for _, v := range volumes {
			if d.isOccupiedLocked(v) && !v.Optional {
				return fmt.Errorf("volume %s %w", v.Name, disk.ErrExists)
			}
			delete(d.volumes, v.Name)
		}
		d.sealed[tag] = volumes
		return nil
	})
}

// isOccupiedLocked reports whether there are files where a new volume belongs.
func (d *memoryDisk) isOccupiedLocked(v memoryVolume) bool {
	file := d.fileLocked(cmp.Or(v.path, v.Name))
	return file != nil && *file != ""
}

func (d *memoryDisk) Sealed() (tags []string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return slices.Sorted(maps.Keys(d.sealed))
}

func (d *memoryDisk) Commit(ctx context.Context, tag string) error {
	defer d.changed()
	return d.use(ctx, func() error {
		for _, v := range d.sealed[tag] {
			if v.path != "" {
				if err := d.fillDirectoryLocked(v); err != nil {
					return err
				}
				continue
			}

			v.From = ""
			v.isForeign = true
			v.created, v.taken = time.Now(), time.Now()
			d.volumes[v.Name] = &v
		}
		delete(d.sealed, tag)
		return nil
	})
}

func (d *memoryDisk) Discard(ctx context.Context, tag string) error {
	return d.use(ctx, func() error {
		delete(d.sealed, tag)
		return nil
	})
}

// Send needs only the last pass, because the volumes are tiny.
func (d *memoryDisk) Send(ctx context.Context, conn net.Conn, o disk.SendOptions) error {
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	answered := make(chan error, 1)
	go func() {
		_, err := conn.Read(make([]byte, 1))
		answered <- err
	}()
	o.Progress(disk.Progress{Ready: true})
	select {
	case <-o.Last:
	case err := <-answered:
		return err
	}
	volumes, err := d.read(ctx, o.Volumes)
	if err != nil {
		return err
	}
	if err := json.NewEncoder(conn).Encode(volumes); err != nil {
		return err
	}
	return <-answered
}

func (d *memoryDisk) Receive(ctx context.Context, conn net.Conn, tag string, _ []string) error {
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	var volumes []memoryVolume
	if err := json.NewDecoder(conn).Decode(&volumes); err != nil {
		return err
	}
	if err := d.seal(ctx, tag, volumes); err != nil {
		return err
	}
	_, err := conn.Write([]byte{0})
	return err
}

// incoming implements volume.Incoming.
type incoming struct {
	volumes []memoryVolume
	current string // the volume of the last entry
	seal    func() error
}

func (in *incoming) Entry(e *snapshot.Entry) error {
	in.current = e.Volume()
	return nil
}

func (in *incoming) Block(_ int64, data []byte) error {
	for i, v := range in.volumes {
		if cmp.Or(v.From, v.Name) == in.current {
			in.volumes[i].File = string(data)
		}
	}
	return nil
}

func (in *incoming) Seal() error          { return in.seal() }
func (*incoming) Hole(int64, int64) error { return nil }
func (*incoming) End() error              { return nil }
func (*incoming) Note() string            { return "" }
func (*incoming) Close() error            { return nil }
