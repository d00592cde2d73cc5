package copier

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"runtime"
	"time"

	"github.com/klauspost/compress/s2"
	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/agent/snapshot"
	_ "github.com/meshswarm/meshswarm/engine/userns" // a process in a new user namespace waits for its users first
	"github.com/meshswarm/meshswarm/internal/fdpass"
	"github.com/meshswarm/meshswarm/internal/helpersock"
)

// Command is the argument by which this binary becomes a copier. The next one is the directory of the node's socket.
const Command = "copier"

// Socket is where the node waits for its copier.
var Socket = helpersock.Socket{Network: "unixpacket", File: "copier.sock"}

const (
	maxMessage = 128 << 10
	bufferSize = 256 << 10
)

// Volume is a volume as the copier finds it.
type Volume struct {
	// Name is the first element of its paths in a stream.
	Name string `json:"name"`
	Dir  string `json:"dir"`
	// Owner is the owner that containers have seen for all files, if their user namespace mapped only one real user.
	Owner *Owner `json:"owner,omitempty"`
	// Machine is set for a path of the machine, in which a scan changes nothing. It leaves out the directories of Skip.
	Machine bool     `json:"machine,omitempty"`
	Skip    []FileID `json:"skip,omitempty"`
	// File, unless empty, says that Dir is a single file, and is its name in a stream.
	File string `json:"file,omitempty"`
	// Stage is set if the first pass that is applied has to create Dir.
	Stage bool `json:"stage,omitempty"`
}

// Owner is a user and a group.
type Owner struct {
	UID uint32 `json:"uid"`
	GID uint32 `json:"gid"`
}

// Request asks for one pass. A scan comes with the descriptors of its output, the next base and, unless it is the
// first, the base. Apply comes with that of its input.
type Request struct {
	Apply   bool     `json:"apply,omitempty"`
	Volumes []Volume `json:"volumes"` // sorted by name
	// Still says that nothing writes. The scan fails if something does. Urgent says that writers wait for it.
	Still  bool `json:"still,omitempty"`
	Urgent bool `json:"urgent,omitempty"`
	// Trial says that the scan decides whether writers are paused. It keeps its priority at the disk, because a wait
	// behind other requests would look like a slow disk.
	Trial bool `json:"trial,omitempty"`
	// Spool says that the output is a file. It is compressed with S2, which costs less than the disk would.
	Spool bool `json:"spool,omitempty"`
	// Patch says that the receiver is a snapshot.Patcher.
	Patch bool `json:"patch,omitempty"`
	// Limit, unless 0, ends a scan that would send more bytes of blocks. Its Result.Sent is then above the limit.
	Limit int64 `json:"limit,omitempty"`
	// WAL asks for no pass, but for the new WAL in one of these data directories. It comes with a file for the bytes.
	WAL []string `json:"wal,omitempty"`
	// Measure asks for no pass, but for Result.Size, counted up to Limit. Step asks for no pass either. Neither comes
	// with a descriptor.
	Measure bool  `json:"measure,omitempty"`
	Step    *Step `json:"step,omitempty"`
	// ModifiedSince asks for no pass, but for Result.Unchanged: whether all entries are older than that.
	ModifiedSince time.Time `json:"modifiedSince,omitzero"`
	// AnyFile is like ModifiedSince, but asks whether all entries are directories.
	AnyFile bool `json:"anyFile,omitempty"`

	// The copier sets these. pages and follower are its state from earlier scans with Patch, and earlier requests for
	// WAL.
	pages    pageHashes
	follower *follower
	meter    *meter
}

// Result is the answer to a Request.
type Result struct {
	Error string `json:"error,omitempty"`
	// Changed is the path of a file that was written during a scan with Still.
	Changed string `json:"changed,omitempty"`
	// Files and Size count all entries and the bytes of their blocks, Sent the bytes that are in the pass.
	Files int64 `json:"files"`
	Size  int64 `json:"size"`
	Sent  int64 `json:"sent"`
	// Unchanged is set if the pass is empty: the volumes are as the base describes them.
	Unchanged bool `json:"unchanged,omitempty"`
	// Work is the processor time that the scan has taken, and the time for which it has waited to read from the disk.
	Work time.Duration `json:"work"`
	// Lost describes the metadata that all passes so far could not write. Grave is set if more was lost than the owners
	// of symbolic links, pipes and sockets.
	Lost  string `json:"lost,omitempty"`
	Grave bool   `json:"grave,omitempty"`
	// Postgres is what a scan has found of PostgreSQL. Empty is for its field of that name, which has no JSON.
	Postgres snapshot.Postgres `json:"postgres,omitzero"`
	Empty    []string          `json:"empty,omitempty"`
	WAL      WAL               `json:"wal,omitzero"`
	// Found answers a Step that looks.
	Found Found `json:"found,omitzero"`
}

// The process begins here, before most other packages are initialized, so that it starts quickly.
func init() {
	if len(os.Args) != 3 || os.Args[1] != Command {
		return
	}
	if err := serve(os.Args[2]); err != nil {
		fmt.Fprintln(os.Stderr, "meshswarm copier:", err)
		os.Exit(1)
	}
	os.Exit(0)
}

// Send sends a message with descriptors.
func Send(c *net.UnixConn, message any, files ...*os.File) error {
	data, err := json.Marshal(message)
	if err != nil {
		return err
	}
	return fdpass.Write(c, data, files...)
}

// Receive reads what Send has sent.
func Receive(c *net.UnixConn, message any) (files []*os.File, err error) {
	data := make([]byte, maxMessage)
	n, fds, err := fdpass.Read(c, data, 3)
	if err != nil {
		return nil, err
	}
	return fdpass.Files(fds), json.Unmarshal(data[:n], message)
}

// serve answers requests until the node hangs up. It then returns, even in the middle of a pass.
func serve(path string) error {
	c, err := Socket.Dial(path)
	if err != nil {
		return err
	}
	may := findRights()
	target, pages, wal := newApplier(may), pageHashes{}, &follower{}
	for {
		r := Request{pages: pages, follower: wal}
		files, err := Receive(c, &r)
		if errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
		go func() { // the node sends no request before it has the last answer
			result, err := r.run(files, target, may)
			for _, f := range files {
				_ = f.Close()
			}
			if err != nil {
				result.Error = fmt.Sprintf("%.2000s", err)
			}
			_ = Send(c, result) // the loop notices a node that is gone
		}()
	}
}

// run carries out a request: it reads WAL, applies a pass, or scans. A scan that is not Urgent runs at a low priority.
func (r Request) run(files []*os.File, target *applier, may rights) (Result, error) {
	if len(r.WAL) > 0 {
		wal, err := r.follower.read(r, files[0])
		return Result{WAL: wal}, err
	}
	if r.Step != nil {
		found, err := r.Step.run()
		return Result{Found: found}, err
	}
	runtime.LockOSThread() // the thread ends with the pass, and its priority with it
	if r.Apply {
		target.volumes = r.Volumes
		err := snapshot.Decode(bufio.NewReaderSize(files[0], bufferSize), target)
		if errors.Is(err, unix.ENOSPC) || errors.Is(err, unix.EDQUOT) {
			target.makeRoom()
		}
		return target.result(), err
	}
	if !r.Urgent {
		const ofThread, bestEffort, normal, lowest = 1, 2 << 13, 4, 7 // ioprio_set(2)
		level := uintptr(lowest)
		if r.Trial {
			level = normal
		}
		_ = unix.Setpriority(unix.PRIO_PROCESS, unix.Gettid(), 10)
		_, _, _ = unix.Syscall(unix.SYS_IOPRIO_SET, ofThread, 0, bestEffort|level)
	}
	if r.AnyFile || !r.ModifiedSince.IsZero() {
		isFound, err := hasEntry(r.Volumes, r.asksFor)
		return Result{Unchanged: !isFound}, err
	}
	if r.Measure {
		size, err := Measure(context.Background(), r.Volumes, r.Limit)
		return Result{Size: size}, err
	}
	var base io.Reader
	if len(files) > 2 {
		base = io.NewSectionReader(files[2], 0, 1<<62)
	}
	read, release := threadUsage()
	defer release()
	r.meter = newMeter(read)
	out := io.WriteCloser(excusedWriter{files[0], r.meter})
	if r.Spool {
		out = s2.NewWriter(out, s2.WriterConcurrency(1), s2.WriterBlockSize(bufferSize))
	}
	pass := &watchedPass{Encoder: snapshot.NewEncoder(out)}
	result, err := scan(r, may, base, files[1], pass)
	result.Unchanged = err == nil && !pass.hasEntry
	if r.Spool && err == nil {
		err = out.Close()
	}
	result.Work = r.meter.work()
	return result, err
}

// watchedPass notes whether a pass has any change. Each change begins with an entry.
type watchedPass struct {
	*snapshot.Encoder
	hasEntry bool
}

func (p *watchedPass) Entry(e *snapshot.Entry) error {
	p.hasEntry = true
	return p.Encoder.Entry(e)
}

// clock returns a clock's nanoseconds.
func clock(id int32) int64 {
	var t unix.Timespec
	_ = unix.ClockGettime(id, &t)
	return t.Nano()
}
