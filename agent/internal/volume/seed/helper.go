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
	"time"

	_ "github.com/meshswarm/meshswarm/agent/userns" // a process in a new user namespace waits for its users first
)

// A node cannot write to a volume itself: the files belong to the engine, or to the users of a user namespace. So this
// binary runs in a container as "meshswarm seeder DIR", and connects to the node's socket in DIR. It reads a request in
// JSON and then the seed's archive, and writes an answer in JSON.

// Command is the argument by which this binary becomes the helper.
const Command = "seeder"

// connectTimeout is how long a helper that runs may take to connect.
const connectTimeout = 30 * time.Second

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

// address returns the address of the socket in an open directory, whose own path may be too long for one.
func address(dir *os.File) *net.UnixAddr {
	return &net.UnixAddr{Net: "unix", Name: fmt.Sprintf("/proc/self/fd/%d/seeder.sock", dir.Fd())}
}

func serve(shared string) error {
	dir, err := os.Open(shared)
	if err != nil {
		return err
	}
	defer dir.Close()
	conn, err := net.DialUnix("unix", nil, address(dir))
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
	conn, err := h.connect(ctx)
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

func (h Helper) connect(ctx context.Context) (*net.UnixConn, error) {
	dir, err := os.Open(h.Shared)
	if err != nil {
		return nil, err
	}
	defer dir.Close()
	listener, err := net.ListenUnix("unix", address(dir))
	if err != nil {
		return nil, err
	}
	defer listener.Close()
	if err := h.Start(); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	defer context.AfterFunc(ctx, func() { _ = listener.SetDeadline(time.Now()) })()
	conn, err := listener.AcceptUnix()
	if err != nil {
		return nil, fmt.Errorf("the helper does not answer: %w", err)
	}
	return conn, nil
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
