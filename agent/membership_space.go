package agent

import (
	"path/filepath"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/node/datadir"
	"github.com/meshswarm/meshswarm/agent/node/diskspace"
	"github.com/meshswarm/meshswarm/agent/node/facts"
	"github.com/meshswarm/meshswarm/agent/node/uploadcache"
	"github.com/meshswarm/meshswarm/agent/worker/executor"
)

// newSpaceKeeper constructs what keeps room on the node's disks.
func (m *membership) newSpaceKeeper() *diskspace.Keeper {
	s := m.settings
	cacheDir, shrink := s.Path(datadir.Build), m.stackBuilder.shrinkCache
	if m.builtin != nil {
		cacheDir, shrink = s.Path(datadir.Engine), m.builtin.engine.ShrinkCache
	}
	return diskspace.New(diskspace.Config{
		DataDir:  s.DataDir,
		LogFiles: []string{s.LogFile, filepath.Join(s.DataDir, api.AuditFile)},
		Disks: func() []api.Disk {
			return facts.DescribeDisks(s.DataDir, m.executor.RootDir(), m.executor.VolumesDir())
		},
		Images:            m.images,
		Engine:            m.engine,
		Builtin:           m.builtin != nil,
		HasBuilt:          func() bool { return m.imageUpkeep.HasBuilt() },
		SandboxRepository: executor.SandboxRepository,
		ShrinkCache:       shrink,
		CacheDisks:        func() []api.Disk { return facts.DescribeDisks(cacheDir) },
		SweepUploads:      m.uploads.Sweep,
		Logger:            s.Logger,
	})
}

// newUploadCache constructs the cache of build contexts and project paths.
func (m *membership) newUploadCache() *uploadcache.Cache {
	return uploadcache.New(uploadcache.Config{
		Dir:        m.settings.Path(datadir.Uploads),
		Seal:       m.seal,
		Room:       func() int64 { return m.space.Spare() },
		LacksStack: m.lacksStack,
		Logger:     m.settings.Logger,
	})
}

// lacksStack reports whether the swarm is known to have no stack of a name. Only a running manager knows.
func (m *membership) lacksStack(name string) bool {
	cluster, isOpen := m.status.cluster()
	if !isOpen {
		return false
	}
	_, exists := cluster.Store().View().StackID(name)
	return !exists
}
