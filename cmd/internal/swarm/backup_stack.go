package swarm

import (
	"context"
	"fmt"
	"path/filepath"
	"time"

	"github.com/docker/docker/api/types/filters"
	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/state"
)

// stackLookup limits the search for a stack, which a manager without a leader cannot answer.
const stackLookup = 2 * time.Second

// checkNotStack keeps a user who has named a stack instead of a file from believing that its data is safe.
func checkNotStack(ctx context.Context, node *client.Client, path string) error {
	if path != filepath.Base(path) || filepath.Ext(path) != "" {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, stackLookup)
	defer cancel()
	ofStack := filters.NewArgs(filters.Arg("label", state.LabelStack+"="+path))
	services, _ := node.ServiceList(ctx, swarm.ServiceListOptions{Filters: ofStack}) // a backup needs no leader
	if len(services) == 0 {
		return nil
	}
	return fmt.Errorf("%s is a stack, but this command takes a file for the swarm's state, without volumes. To back "+
		"up the data of all stacks, use `meshswarm backup --outside FILE`, or for one volume `meshswarm volume export "+
		"%[1]s_VOLUME -o FILE`. If you mean a file, write ./%[1]s", path)
}
