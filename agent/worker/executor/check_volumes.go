package executor

import (
	"context"

	"github.com/meshswarm/meshswarm/agent/worker/seed"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/projectfiles"
)

// The limits of the search for files that tasks have added to a volume: in all, and in one directory.
const (
	maxAdded             = 20_000
	maxAddedPerDirectory = 200
)

// describeVolumes fills in ChangedFiles and Contents for those of some volumes that the node has. A volume that cannot
// be read in time gets the single change ".", so that it does not look unchanged. The node still reports its conflicts
// after the update.
func (vv *volumeVersions) describeVolumes(ctx context.Context, names []string, found *state.NodeFindings) error {
	if len(names) == 0 {
		return nil
	}
	inv, err := vv.inventory(ctx)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout/3)
	defer cancel()
	found.ChangedFiles, found.Contents = map[string]map[string]string{}, map[string][]byte{}
	for _, name := range names {
		if inv.named(name) == nil && inv.volume(name) == nil {
			continue
		}
		contents, err := vv.contents(ctx, inv, name)
		if err != nil {
			vv.log.Warn("find the files that tasks have changed", "volume", name, "err", err)
			contents.Changed, contents.HoldsData = seed.Files{projectfiles.Top: {}}, true
		}
		if len(contents.Changed) > 0 {
			found.ChangedFiles[name] = changedFiles(contents)
		}
		if found.Contents[name], err = contents.Encode(); err != nil {
			return err
		}
	}
	return nil
}

// HasOnlySeedAndCaches reports whether a volume has started with files, and tasks have written only logs and caches
// there, as Python does merely by running.
func (e *Executor) HasOnlySeedAndCaches(ctx context.Context, name string) bool {
	inv, err := e.versions.inventory(ctx)
	if err != nil || inv.named(name) == nil {
		return false
	}

	contents, err := e.versions.contents(ctx, inv, name)
	return err == nil && contents.HasOnlySeedAndCaches()
}

// contents compares a volume with its record. Of a volume that has never had a seed, it lists only one entry.
func (vv *volumeVersions) contents(ctx context.Context, inv *inventory, name string) (projectfiles.Contents, error) {
	var record seed.Record
	comparison := seed.Comparison{Limit: 1, Found: seed.Files{}}
	c := inv.named(name)
	if c == nil {
		c = &seed.Version{Volume: name, Used: true}
	} else {
		var err error
		if record, err = vv.records.Record(c); err != nil {
			return projectfiles.Contents{}, err
		}
		if v := inv.volume(c.Volume); c.Foreign && v != nil {
			record.Files = seed.Stamped(v.Mountpoint)
		}
		comparison.Seeded, comparison.Offered, comparison.MountPoints = record.Files, record.Offered, c.MountPoints
		comparison.Limit, comparison.PerDirectory = len(record.Files)+maxAdded, maxAddedPerDirectory
	}
	var changes []string
	var err error
	if c.Used {
		changes, err = vv.changesIn(ctx, inv, c, comparison)
	}
	contents := record.Contents(comparison.Found)
	contents.Version, contents.HoldsData = c.SeedID, c.Changed || len(changes) > 0
	if len(changes) >= comparison.Limit {
		contents.Changed[projectfiles.Top] = seed.Entry{}
	}
	return contents, err
}

// changedFiles maps the files that tasks have changed in a volume to their hashes in the seed. The hash is "" for a
// file that is not in the seed. If there are too many, the seed's files are preferred.
func changedFiles(contents projectfiles.Contents) map[string]string {
	hashes := map[string]string{}
	names := contents.Changed.Names()
	if len(names) == 0 {
		names = []string{projectfiles.Top}
	}
	for _, seeded := range []bool{true, false} {
		for _, file := range names {
			hash := contents.Sent[file].Hash
			if (hash != "") == seeded && len(hashes) < state.MaxChangedFiles {
				hashes[file] = hash
			}
		}
	}
	return hashes
}
