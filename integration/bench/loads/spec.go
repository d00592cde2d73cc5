package loads

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"
)

// Port is the port of all servers, TCP and UDP.
const Port = 9000

// Kind is a kind of traffic.
type Kind string

// The kinds, and the units of their results.
const (
	// Upload and Download are TCP streams from and to the client, in Gbit/s, counted where they arrive.
	Upload   Kind = "upload"
	Download Kind = "download"
	// Connect opens connections, and receives a byte on each; per second.
	Connect Kind = "connect"
	// Fresh and Kept are HTTP requests for 1 KiB, each on a new connection or on kept ones; per second.
	Fresh Kind = "fresh"
	Kept  Kind = "kept"
	// FirstByte is the median time to connect, send a request and get the first byte of the response; milliseconds.
	FirstByte Kind = "first-byte"
	// Fetch is the time to connect and get a response of Size bytes; seconds.
	Fetch Kind = "fetch"
	// Echo sends a byte and waits for it, again and again; microseconds, p50 and p99.
	Echo Kind = "echo"
	// Datagrams finds the highest rate of UDP datagrams of 1,200 bytes with a loss of less than 0.1 %, in Gbit/s.
	Datagrams Kind = "datagrams"
	// DNS resolves a name over UDP; per second.
	DNS Kind = "dns"
	// Hold opens idle connections, and keeps them until its standard input ends.
	Hold Kind = "hold"
)

// Spec describes a client's work.
type Spec struct {
	Kind Kind
	// Addr is the server's address, ip:port.
	Addr string
	// Streams is the number of concurrent connections, or queries (DNS).
	Streams int
	// Name is the name that DNS resolves.
	Name string `json:",omitempty"`
	// Site is a host name with which the kinds that speak HTTP use HTTPS.
	Site string `json:",omitempty"`
	// Size is what Fetch gets, in bytes.
	Size int64 `json:",omitempty"`
	// Warm is how long the traffic runs at least before it is counted.
	Warm time.Duration `json:",omitempty"`
	// SkipStalls makes the result the rate while the traffic moves.
	SkipStalls bool `json:",omitempty"`
	// For is the duration of the measurement.
	For time.Duration
}

// Result is a client's result.
type Result struct {
	// Value is in the unit of the Kind. For Echo it is the median.
	Value float64
	// P99 is Echo's other result, in microseconds.
	P99 float64 `json:",omitempty"`
	// Count is how much was done while CPU was measured.
	Count float64 `json:",omitempty"`
	// Total is like Count, from the client's start to its end.
	Total float64 `json:",omitempty"`
	// CPU is the time during which the machine's processors were not idle, in seconds.
	CPU float64 `json:",omitempty"`
}

// Run generates the traffic of spec.
func Run(ctx context.Context, spec Spec) (Result, error) {
	spec.Streams = max(1, spec.Streams)
	switch spec.Kind {
	case Upload:
		return upload(ctx, spec)
	case Download:
		return download(ctx, spec)
	case Connect:
		return repeat(ctx, spec, once)
	case Fresh:
		return repeat(ctx, spec, fresh)
	case Kept:
		var done atomic.Int64
		return during(ctx, spec, local(&done), func(ctx context.Context) error { return kept(ctx, spec, &done) })
	case FirstByte:
		return firstByte(ctx, spec)
	case Fetch:
		took, err := timed(ctx, spec, spec.Size)
		return Result{Value: took.Seconds()}, err
	case Echo:
		return echo(ctx, spec)
	case Datagrams:
		return datagrams(ctx, spec)
	case DNS:
		return questions(ctx, spec)
	}
	return Result{}, fmt.Errorf("unknown load %q", spec.Kind)
}
