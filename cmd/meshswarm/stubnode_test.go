//go:build !laptop

package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"os"
	"strings"

	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/local"
)

// stubNode replaces the node for tests of up, down and the lab. It serves only the requests of those commands.
// $STUB_FAIL is the host name of a node whose start fails. With $STUB_ALONE no node finds a leader. $STUB_NODES are the
// host names in the node list, and $STUB_VERSION is the version that the nodes report.
func stubNode(ctx context.Context, o *local.UpOptions, log *slog.Logger, ready func(local.NodeInfo)) error {
	if o.Hostname != "" && o.Hostname == os.Getenv("STUB_FAIL") {
		return errors.New("the engine is gone: start it")
	}
	cmdline, err := os.ReadFile("/proc/self/cmdline")
	if err != nil {
		return err
	}
	log.Info("stub starts", "join", o.Join, "token", o.Token, "token_visible", o.Token != "" &&
		strings.Contains(string(cmdline), o.Token), "labels", strings.Join(o.LabelList.GetSlice(), " "), "has",
		command.ResourceList(o.GenericResources))
	os.Remove(o.Socket)
	l, err := net.Listen("unix", o.Socket)
	if err != nil {
		return err
	}
	ctx, down := context.WithCancel(ctx)
	defer down()
	mux := http.NewServeMux()
	answer := func(pattern string, body any) {
		mux.HandleFunc(pattern, func(w http.ResponseWriter, _ *http.Request) { json.NewEncoder(w).Encode(body) })
	}
	type object = map[string]any
	var nodes []object
	for name := range strings.SplitSeq(os.Getenv("STUB_NODES"), ",") {
		nodes = append(nodes, object{"ID": name, "Description": object{"Hostname": name},
			"Status": object{"State": "ready"}})
	}
	mux.HandleFunc("/_ping", func(w http.ResponseWriter, _ *http.Request) { w.Header().Set("Api-Version", "1.51") })
	answer("/v1.51/swarm", object{"JoinTokens": object{"Worker": "TOKEN-W", "Manager": "TOKEN-M"}})
	answer("/v1.51/version", object{"Components": []object{{"Name": "meshswarm",
		"Version": cmp.Or(os.Getenv("STUB_VERSION"), command.Version)}}})
	answer("/v1.51/info", object{"Swarm": object{"NodeID": "self"}})
	answer("/v1.51/nodes", nodes)
	answer("/v1.51/nodes/self", object{"ID": "self", "ManagerStatus": object{"Addr": o.ListenAddr}})
	mux.HandleFunc("POST /meshswarm/down", func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(http.StatusNoContent)
		down()
	})
	server := &http.Server{Handler: mux}
	stop := context.AfterFunc(ctx, func() { server.Shutdown(context.Background()) })
	defer stop()
	ready(local.NodeInfo{NodeID: "self", SwarmID: "swarm", Manager: true, Socket: o.Socket, AdvertiseAddr: o.ListenAddr,
		Created: o.Join == "", Alone: os.Getenv("STUB_ALONE") != ""})
	if err := server.Serve(l); !errors.Is(err, http.ErrServerClosed) {
		return fmt.Errorf("serve: %w", err)
	}
	return nil
}
