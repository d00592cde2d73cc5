package csi

import (
	"context"

	"github.com/docker/docker/api/types/swarm"
)

// Plugins lists the plugins in the directory, and those of the engine.
//
// Deprecated: It remains for compatibility with version 0.1.
func (f *Finder) Plugins(ctx context.Context) ([]Plugin, error) { return f.list(ctx) }

// Describe is a name of version 0.1.
//
// Deprecated: Use Node.Describe.
func (f *Finder) Describe(ctx context.Context) []swarm.NodeCSIInfo { return f.describe(ctx) }
