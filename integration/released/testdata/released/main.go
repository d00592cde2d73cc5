// Command released is built within the sources of a released version (scripts/release/record.sh).
//
//	released read DATA-DIR OUT [UNLOCK-KEY]     what that version reads in a stopped node's directory: OUT.*.jsonl
//	released engine SOCKET                      more lines for OUT.node.jsonl, from a running node's engine
//	released plugin DIR SOCKET…                 a CSI plugin for nodes, until it is stopped
//	released shorten SOCKET                     has managers keep a short log after a snapshot, which no command does
//	released purge DATA-DIR…                    removes what stopped nodes have in the engine, and their membership
//
// It needs names that the version does not export. The files in ../VERSION add them to that version's packages.
package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"syscall"

	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/agent"
	"github.com/meshswarm/meshswarm/agent/volume/csi/csitest"
	"github.com/meshswarm/meshswarm/raft"
	"github.com/meshswarm/meshswarm/secrets"
	"github.com/meshswarm/meshswarm/state"
)

func main() {
	commands := map[string]func(args []string) error{
		"read": read, "engine": engine, "plugin": plugin, "shorten": shorten, "purge": purge,
	}
	if len(os.Args) < 3 || commands[os.Args[1]] == nil {
		fmt.Fprintln(os.Stderr, "usage: released read|engine|plugin|shorten|purge …")
		os.Exit(2)
	}
	if err := commands[os.Args[1]](os.Args[2:]); err != nil {
		fmt.Fprintln(os.Stderr, "released:", err)
		os.Exit(1)
	}
}

func read(args []string) error {
	dir, out := args[0], args[1]
	var unlock []byte
	if len(args) > 2 {
		var err error
		if unlock, err = secrets.ParseUnlockKey(args[2]); err != nil {
			return err
		}
	}
	things, seal, err := agent.ReadReleased(dir, unlock)
	if err != nil {
		return err
	}
	f, err := os.Create(out + ".node.jsonl")
	if err != nil {
		return err
	}
	defer f.Close()
	lines := json.NewEncoder(f)
	lines.SetEscapeHTML(false)
	for _, kind := range slices.Sorted(maps.Keys(things)) {
		if err := lines.Encode(map[string]any{"Kind": kind, "Object": things[kind]}); err != nil {
			return err
		}
	}
	if !raft.Exists(filepath.Join(dir, "raft")) {
		return nil
	}
	found, err := raft.Salvage(filepath.Join(dir, "raft"), seal)
	if err := errors.Join(err, found.Damage); err != nil {
		return err
	}
	s, err := os.Create(out + ".state.jsonl")
	if err != nil {
		return err
	}
	return errors.Join(writeObjects(s, found.Store.View()), s.Close())
}

// writeObjects writes a line for each object, as the program sees it. A snapshot has some of them in parts, or with
// packed ports, so it only provides the kinds.
func writeObjects(w io.Writer, v state.View) error {
	var snapshot bytes.Buffer
	if err := v.Snapshot(&snapshot); err != nil {
		return err
	}

	kinds := map[state.Kind]bool{}
	for text := range bytes.Lines(snapshot.Bytes()) {
		var line struct{ Kind state.Kind }
		if err := json.Unmarshal(text, &line); err != nil {
			return err
		}
		if line.Kind != "" && line.Kind != state.KindPart {
			kinds[line.Kind] = true
		}
	}

	lines := json.NewEncoder(w)
	lines.SetEscapeHTML(false)
	for _, kind := range slices.Sorted(maps.Keys(kinds)) {
		for _, o := range v.ByIDPrefix(kind, "", 0) {
			if err := lines.Encode(map[string]any{"Kind": kind, "Object": o}); err != nil {
				return err
			}
		}
	}
	return nil
}

func plugin(args []string) error {
	storage := csitest.New(args[0])
	for i, socket := range args[1:] {
		stop, err := storage.Serve(socket, fmt.Sprintf("host-%d", i+1))
		if err != nil {
			return err
		}
		defer stop()
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	<-ctx.Done()
	return nil
}

func shorten(args []string) error {
	ctx := context.Background()
	node, err := client.NewClientWithOpts(client.WithHost("unix://"+args[0]), client.WithAPIVersionNegotiation())
	if err != nil {
		return err
	}
	defer node.Close()
	s, err := node.SwarmInspect(ctx)
	if err != nil {
		return err
	}
	s.Spec.Raft.LogEntriesForSlowFollowers = 10
	return node.SwarmUpdate(ctx, s.Version, s.Spec, swarm.UpdateFlags{})
}

func purge(args []string) error {
	var errs []error
	for _, dir := range args {
		errs = append(errs, agent.Purge(context.Background(), dir, ""))
	}
	return errors.Join(errs...)
}
