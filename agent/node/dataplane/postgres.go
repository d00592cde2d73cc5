package dataplane

import (
	"bytes"
	"context"
	"encoding/binary"
	"io"
	"net"
	"net/netip"
	"time"

	"github.com/meshswarm/meshswarm/state"
)

const (
	// postgresTimeout limits one question to a PostgreSQL server.
	postgresTimeout = 5 * time.Second
	// maxPostgresError limits the error message that is read.
	maxPostgresError = 4 << 10
)

// PostgresIsStarting reports whether a task's PostgreSQL server says that it accepts no clients yet. It returns false
// if it cannot find out. It implements worker.Config.PostgresIsStarting.
func (p *Plane) PostgresIsStarting(ctx context.Context, t state.AssignedTask, port uint16) bool {
	if len(t.Task.Networks) == 0 || len(t.Task.Networks[0].Addresses) == 0 {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, postgresTimeout)
	defer cancel()

	conn, err := p.Stack.DialOwnTask(ctx, netip.AddrPortFrom(t.Task.Networks[0].Addresses[0].Addr(), port))
	if err != nil {
		return false
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()

	return cannotConnectNow(conn)
}

// cannotConnectNow does what pg_isready does: it begins a session, and reports whether the answer is the error 57P03.
// A server sends that before it looks at the user.
func cannotConnectNow(conn net.Conn) bool {
	const startup = "\x00\x03\x00\x00user\x00postgres\x00\x00" // version 3.0, and one parameter
	message := binary.BigEndian.AppendUint32(nil, uint32(4+len(startup)))
	if _, err := conn.Write(append(message, startup...)); err != nil {
		return false
	}

	var header struct {
		Type   byte
		Length uint32 // with its own four bytes
	}
	if err := binary.Read(conn, binary.BigEndian, &header); err != nil || header.Type != 'E' {
		return false
	}

	size := min(int64(header.Length)-4, maxPostgresError)
	fields, _ := io.ReadAll(io.LimitReader(conn, size)) // the code is near the beginning
	return bytes.Contains(fields, []byte("\x00C57P03\x00"))
}
