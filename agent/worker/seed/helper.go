package seed

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"

	_ "github.com/meshswarm/meshswarm/engine/userns" // a process in a new user namespace waits for its users first
	"github.com/meshswarm/meshswarm/internal/helpersock"
)

// A node cannot write to a volume itself: the files belong to the engine, or to the users of a user namespace. So this
// binary runs in a container as "meshswarm seeder DIR", and connects to the node's socket in DIR. It reads a request in
// JSON and then the seed's archive, and writes an answer in JSON.

// Command is the argument by which this binary becomes the helper.
const Command = "seeder"

var socket = helpersock.Socket{Network: "unix", File: "seeder.sock"}

type request struct {
	Volume string `json:"volume"`
	Update Update `json:"update"`
}

type answer struct {
	Result Result `json:"result"`
	Error  string `json:"error,omitempty"`
}

// The process begins here, before most other packages are initialized.
func init() {
	if len(os.Args) != 3 || os.Args[1] != Command {
		return
	}
	if err := serve(os.Args[2]); err != nil {
		fmt.Fprintln(os.Stderr, "meshswarm seeder:", err)
		os.Exit(1)
	}
	os.Exit(0)
}

func serve(shared string) error {
	conn, err := socket.Dial(shared)
	if err != nil {
		return err
	}
	defer conn.Close()
	var r request
	decoder := json.NewDecoder(conn)
	if err := decoder.Decode(&r); err != nil {
		return err
	}
	var a answer
	if a.Result, err = r.Update.Apply(r.Volume, io.MultiReader(decoder.Buffered(), conn)); err != nil {
		a.Error = err.Error()
	}
	if _, err := io.Copy(io.Discard, conn); err != nil {
		return err
	}
	return json.NewEncoder(conn).Encode(a)
}

// Helper describes a helper process.
type Helper struct {
	// Shared is an empty directory of the node, and Volume is the path at which the helper sees the volume.
	Shared, Volume string
	// Start starts the process with Shared as its directory. It ends by itself when Apply has returned.
	Start func() error
}

// Apply is Update.Apply in the helper.
func (h Helper) Apply(ctx context.Context, u Update, archive io.Reader) (Result, error) {
	conn, err := socket.Accept(ctx, h.Shared, h.Start)
	if errors.Is(err, os.ErrDeadlineExceeded) {
		err = fmt.Errorf("the helper does not answer: %w", err)
	}
	if err != nil {
		return Result{}, cmp.Or(context.Cause(ctx), err)
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	a, err := exchange(conn, request{Volume: h.Volume, Update: u}, archive)
	if err != nil {
		return Result{}, cmp.Or(context.Cause(ctx), fmt.Errorf("send the files to the helper: %w", err))
	}
	if a.Error != "" {
		return Result{}, errors.New(a.Error)
	}
	return a.Result, nil
}

func exchange(conn *net.UnixConn, r request, archive io.Reader) (a answer, _ error) {
	encoded, err := json.Marshal(r)
	if err != nil {
		return a, err
	}
	if _, err := conn.Write(encoded); err != nil {
		return a, err
	}
	if _, err := io.Copy(conn, archive); err != nil {
		return a, err
	}
	if err := conn.CloseWrite(); err != nil {
		return a, err
	}
	err = json.NewDecoder(conn).Decode(&a)
	return a, err
}
