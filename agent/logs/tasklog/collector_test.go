package tasklog

import (
	"bytes"
	"context"
	"crypto/rand"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/swarm"
	"github.com/google/go-cmp/cmp"
	"go.uber.org/goleak"

	"github.com/meshswarm/meshswarm/agent/logs"
	"github.com/meshswarm/meshswarm/agent/logs/logstore"
	"github.com/meshswarm/meshswarm/internal/testing/bubbletest"
	"github.com/meshswarm/meshswarm/state"
)

func TestMain(m *testing.M) {
	if err := createCoders(); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	goleak.VerifyTestMain(m)
}

// createCoders writes a line and reads it, because package logstore creates its coders at their first use. If that were
// in a test's bubble, their channels would belong to it, and the next test to use them would crash.
func createCoders() error {
	dir, err := os.MkdirTemp("", "logs")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	store := logstore.New(logstore.Config{Dir: dir})
	defer store.Close()
	line := logs.Line{Time: time.Now(), Stream: logs.Stdout, Text: []byte("a")}
	if err := store.Append("task", logs.Source{Task: "task"}, logs.Slice(line)); err != nil {
		return err
	}
	return store.Search(context.Background(), logs.Query{}, logs.NewWriter(io.Discard, nil))
}

// copyAll copies every log, whether it is due or not.
func copyAll(t *testing.T, c *Collector) {
	all := c.refresh(t.Context())
	for _, l := range all {
		l.due = time.Time{}
	}
	c.copyDue(t.Context(), all, time.Time{})
}

// expect checks the answer to a query. It writes consecutive numbers as a range, and a gap as "gap".
func expect(t *testing.T, c *Collector, q logs.Query, want string) {
	t.Helper()
	var stream bytes.Buffer
	if err := c.Search(t.Context(), q, logs.NewWriter(&stream, nil)); err != nil {
		t.Fatal(err)
	}
	var words []string
	first, last := 0, -9
	err := logs.Each(logs.NewDecoder(&stream), func(l logs.Line) error {
		n, err := strconv.Atoi(string(l.Text))
		switch {
		case l.Stream == logs.Gap:
			words, last = append(words, "gap"), -9
		case err != nil:
			words = append(words, string(l.Text))
		case n == last+1:
			words[len(words)-1], last = fmt.Sprintf("%d-%d", first, n), n
		default:
			words, first, last = append(words, string(l.Text)), n, n
		}
		return nil
	})
	if got := strings.Join(words, " "); got != want || err != nil {
		t.Errorf("%v: got %.200q, %v; want %q", q.Values(), got, err, want)
	}
}

// TestNoLineIsLostOrRepeated copies in the middle of lines with the same time, across rotations and restarts.
func TestNoLineIsLostOrRepeated(t *testing.T) {
	for _, engine := range []string{"Docker", "Podman"} {
		t.Run(engine, func(t *testing.T) {
			n := newNode(t)
			n.podman = engine == "Podman"
			testNoLineIsLost(t, n)
		})
	}
}

func testNoLineIsLost(t *testing.T, n *node) {
	c, web, last := n.start(0), n.run(state.Task{ID: "t1"}), 0
	for i, count := range []int{2, 1, 0, 300, 31, 1, 5000, 2} {
		n.write(web, last+1, last+count)
		last += count
		expect(t, c, logs.Query{Stack: "shop"}, fmt.Sprint("1-", last))
		copyAll(t, c)
		if !n.podman { // its last second has more lines
			web.lines = web.lines[max(0, len(web.lines)-50):]
		}
		if i%2 == 0 {
			c = n.start(0)
		}
		expect(t, c, logs.Query{Stack: "shop"}, fmt.Sprint("1-", last))
	}
	n.write(web, last+1, 6000)
	n.remove(n.start(0), web) // as an agent does that finds a task which the managers have forgotten
	expect(t, n.start(0), logs.Query{Stack: "shop"}, "1-6000")
}

func TestGap(t *testing.T) {
	n := newNode(t)
	c, web := n.start(0), n.run(state.Task{ID: "t1"})
	n.write(web, 1, 300)
	copyAll(t, c)
	web.lines = nil
	n.write(web, 900, 1000)
	for range 2 {
		expect(t, c, logs.Query{}, "1-300 gap 900-1000")
		expect(t, c, logs.Query{Grep: "299", Tail: new(1)}, "299 gap")
		copyAll(t, c)
	}
}

// TestEngineSendsLittle: neither a copy nor a search makes the engine send what is skipped.
func TestEngineSendsLittle(t *testing.T) {
	n := newNode(t)
	c, web := n.start(0), n.run(state.Task{ID: "t1"})
	n.write(web, 1, 20000)
	expect(t, c, logs.Query{Tail: new(3)}, "19998-20000")
	expect(t, c, logs.Query{Since: web.lines[19899].Time}, "19900-20000")
	searches := n.sent
	copyAll(t, c)
	c, n.sent = n.start(0), 0
	n.write(web, 20001, 20010)
	copyAll(t, c)
	if searches > 300 || n.sent > 100 {
		t.Errorf("the engine has sent %d lines for the searches, and %d for the copy", searches, n.sent)
	}
	web.State = container.StateExited
	copyAll(t, c)
	n.sent = 0
	expect(t, c, logs.Query{}, "1-20010")
	if n.sent > 0 {
		t.Errorf("the engine has sent %d lines of a log that is kept whole", n.sent)
	}
}

func TestRemovedDuringSearch(t *testing.T) {
	n := newNode(t)
	c, web := n.start(0), n.run(state.Task{ID: "t1"})
	n.write(web, 1, 7)
	copyAll(t, c)
	n.write(web, 8, 9)
	n.beforeLogs = func() { n.remove(c, web) }
	expect(t, c, logs.Query{}, "1-9")
}

func TestRemovalWaitsForTheNextAgent(t *testing.T) {
	n := newNode(t)
	c, web := n.start(0), n.run(state.Task{ID: "t1"})
	n.write(web, 1, 2)
	c.cfg.Store.Close()
	if err := c.BeforeRemoval(t.Context(), web.Summary); err == nil {
		t.Error("the container may be removed, although its log was not kept")
	}
}

func TestRemovalOfARunningContainerFails(t *testing.T) {
	n := newNode(t)
	c, web := n.start(0), n.run(state.Task{ID: "t1"})
	n.write(web, 1, 2)
	if err := c.BeforeRemoval(t.Context(), web.Summary); err != nil {
		t.Fatal(err)
	}
	n.write(web, 3, 4)
	n.remove(c, web)
	expect(t, c, logs.Query{}, "1-4")
}

func TestWhichLogsAreKept(t *testing.T) {
	n := newNode(t)
	c := n.start(0)
	for i, change := range []func(*fakeContainer){
		func(c *fakeContainer) { c.Labels[state.LabelHook] = state.PreStartName },
		func(c *fakeContainer) { // as 0.4 has left it
			delete(c.Labels, Label)
			c.Labels[state.LabelStack] = "shop"
		},
		func(c *fakeContainer) { c.Labels[state.LabelStack] = "blog" }, // a service may give its containers any label
		func(c *fakeContainer) { c.Labels[state.LabelHook] = state.OneOffName },
		func(c *fakeContainer) { c.Labels[state.LabelSandbox] = "t" },
		func(c *fakeContainer) { c.Labels[state.LabelNode] = "other" },
	} {
		fake := n.run(state.Task{ID: fmt.Sprint("t", i)})
		fake.Created = n.containers[0].Created + int64(i)
		change(fake)
		n.write(fake, i+1, i+1)
	}
	for range 2 {
		expect(t, c, logs.Query{}, "1-3")
		expect(t, c, logs.Query{Stack: "shop"}, "1-3")
		expect(t, c, logs.Query{Stack: "blog"}, "")
		for len(n.containers) > 0 {
			n.remove(c, n.containers[0])
		}
	}
}

func TestWarnings(t *testing.T) {
	n := newNode(t)
	c := n.start(0)
	n.write(n.run(state.Task{ID: "t1"}), 1, 2)
	n.run(state.Task{ID: "t2"}).driver = "syslog"
	n.run(state.Task{ID: "t3"}).driver = "syslog"
	copyAll(t, c)
	expect(t, c, logs.Query{Tail: new(2)}, "the log driver of shop_web keeps nothing that can be read here 1-2")
	n.remove(c, n.containers[1])
	n.away = true
	expect(t, c, logs.Query{}, "the container engine does not answer, so the latest lines may be missing 1-2")
}

func TestNothingIsKept(t *testing.T) {
	n := newNode(t)
	c, web := n.start(logstore.Off), n.run(state.Task{ID: "t1"})
	n.write(web, 1, 2)
	copyAll(t, c)
	expect(t, c, logs.Query{}, "1-2")
	n.remove(c, web)
	expect(t, c, logs.Query{}, "")
}

func TestFirstCrashOutlivesItsLoop(t *testing.T) {
	n := newNode(t)
	c := n.start(64 << 10)
	for i := range 16 {
		id := fmt.Sprint("t", i)
		web := n.run(state.Task{ID: id, Crashes: uint32(i)})
		for range 300 {
			web.lines = append(web.lines, logs.Line{Time: time.Now(), Stream: logs.Stderr, Text: []byte(rand.Text())})
		}
		web.lines[299].Text = []byte(fmt.Sprintf("crash:%x", i))
		web.State, n.statuses[id] = container.StateExited, swarm.TaskStatus{State: swarm.TaskStateFailed}
		n.remove(c, web)
	}
	expect(t, c, logs.Query{Grep: "crash:0"}, "crash:0")
	expect(t, c, logs.Query{Grep: "crash:1"}, "")
	expect(t, c, logs.Query{Grep: "crash:f"}, "crash:f")
}

// TestRun: the lines of a running task are kept before its engine drops them, also when it becomes louder.
func TestRun(t *testing.T) {
	bubbletest.Test(t, func(t *testing.T) {
		n := newNode(t)
		c, web, last := n.start(0), n.run(state.Task{ID: "t1"}), 0
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		go c.Run(ctx)
		for second := range 130 {
			count := 1
			if second >= 100 {
				count = 1000
			}
			n.change(func() { web.lines = web.lines[max(0, len(web.lines)-25000):] })
			n.write(web, last+1, last+count)
			last += count
			<-time.After(time.Second)
		}
		expect(t, c, logs.Query{}, fmt.Sprint("1-", last))
		n.change(func() { web.State = container.StateExited })
		c.Changed(swarm.TaskStatus{State: swarm.TaskStateComplete})
		<-time.After(3 * minInterval)
		if got := c.cfg.Store.Position(web.ID).Lines; got != uint64(last) {
			t.Errorf("%d of %d lines are kept after the task's end", got, last)
		}
	})
}

func TestFollow(t *testing.T) {
	testFollow(t, "Docker")
	testFollow(t, "Podman")
}

func testFollow(t *testing.T, engine string) {
	bubbletest.Test(t, func(t *testing.T) {
		n := newNode(t)
		n.podman = engine == "Podman"
		c, web := n.start(0), n.run(state.Task{ID: "t1"})
		n.write(web, 1, 101)
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		r, w := io.Pipe()
		defer r.Close()
		go c.Search(ctx, logs.Query{Tail: new(1), Follow: true}, logs.NewWriter(w, nil))
		d := logs.NewDecoder(r)
		next := func(want string) {
			t.Helper()
			if l, err := d.Next(); string(l.Text) != want {
				t.Fatalf("got %q, %v; want %q", l.Text, err, want)
			}
		}
		next("101")
		next("")
		n.write(web, 102, 102)
		next("102")
		copyAll(t, c)
		n.write(web, 103, 103)
		next("103")
		n.write(n.run(state.Task{ID: "t2"}), 1, 1)
		next("1")
	})
}

func TestFrames(t *testing.T) {
	const stamp = "2026-05-01T12:00:00.5+02:00 "
	frame := func(stream byte, text string) string {
		return string([]byte{stream, 0, 0, 0, 0, byte(len(text) >> 16), byte(len(text) >> 8), byte(len(text))}) + text
	}
	long := strings.Repeat("x", logs.MaxText)
	for name, tt := range map[string]struct {
		tty  bool
		log  string
		want []string
	}{
		"streams":       {false, frame(1, stamp+"a\n") + frame(2, stamp+"\n"), []string{"o a", "e "}},
		"several lines": {false, frame(1, stamp+"a\nb\nc") + frame(1, "d e\n"), []string{"o a", "o b", "o cd e"}},
		"interleaved":   {false, frame(1, stamp+"a") + frame(2, "b\n") + frame(1, "c"), []string{"O a", "e b", "O c"}},
		"unfinished":    {false, frame(1, stamp+"a\nb") + frame(1, "c"), []string{"o a"}},
		"a long line":   {false, frame(2, stamp+long+"y\n"), []string{"E " + long, "e y"}},
		"a terminal":    {true, stamp + "a\r\n" + stamp + "$ ", []string{"o a\r", "O $ "}},
		"an error":      {false, frame(3, "no disk\n"), []string{"no disk"}},
		"cut off":       {false, frame(1, stamp+"a\n")[:12], []string{"read log: unexpected EOF"}},
	} {
		var got []string
		f := newFrames(strings.NewReader(tt.log), tt.tty, time.Time{})
		f.complete = name != "unfinished"
		err := logs.Each(f, func(l logs.Line) error {
			got = append(got, fmt.Sprintf("%c %s", l.Letter(), l.Text))
			if l.Time.UnixMilli() != 1777629600500 {
				t.Errorf("%s: the time is %v", name, l.Time)
			}
			return nil
		})
		if err != nil {
			got = append(got, err.Error())
		}
		if diff := cmp.Diff(tt.want, got); diff != "" {
			t.Errorf("%s: %s", name, diff)
		}
	}
}

func FuzzFrames(f *testing.F) {
	f.Add("\x01\x00\x00\x00\x00\x00\x00\x172026-05-01T12:00:00Z a\n", false)
	f.Add("2026-05-01T12:00:00Z a\r\nb", true)
	f.Fuzz(func(t *testing.T, log string, tty bool) {
		_ = logs.Each(newFrames(strings.NewReader(log), tty, time.Unix(1, 0)), func(l logs.Line) error {
			if len(l.Text) > logs.MaxText || bytes.Contains(l.Text, []byte("\n")) || l.Time.Unix() < 1 {
				t.Errorf("%+v", l)
			}
			return nil
		})
	})
}

// TestGrep: the lines have color codes, and their context is partly kept and partly in the engine.
func TestGrep(t *testing.T) {
	n := newNode(t)
	c, web := n.start(0), n.run(state.Task{ID: "t1"})
	n.write(web, 1, 20)
	n.write(n.run(state.Task{ID: "t2"}), 1, 20)
	const colored = "\x1b[31mERROR\x1b[0m x"
	web.lines[18].Text = []byte(colored)
	for range 2 {
		expect(t, c, logs.Query{Grep: "error x", IgnoreCase: true, Tail: new(1)}, colored)
		expect(t, c, logs.Query{Grep: "31m"}, "")
		copyAll(t, c)
	}
	n.write(web, 21, 30)
	expect(t, c, logs.Query{Grep: "ERROR x", Before: 2, After: 3}, "17-18 "+colored+" 20-22")
	expect(t, c, logs.Query{Grep: "ERROR x", Before: 2, After: 3, Tail: new(2)}, "21-22")
}

func TestFollowWithContext(t *testing.T) {
	bubbletest.Test(t, func(t *testing.T) {
		n := newNode(t)
		c, web := n.start(0), n.run(state.Task{ID: "t1"})
		n.write(web, 1, 9)
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		r, w := io.Pipe()
		defer r.Close()
		go c.Search(ctx, logs.Query{Grep: "0", Before: 1, After: 1, Follow: true}, logs.NewWriter(w, nil))
		d := logs.NewDecoder(r)
		if l, err := d.Next(); err != io.EOF {
			t.Fatalf("%q, %v", l.Text, err)
		}
		n.write(web, 10, 21)
		for _, want := range []string{"9", "10", "11", "19", "20", "21"} {
			if l, err := d.Next(); string(l.Text) != want {
				t.Fatalf("got %q, %v; want %q", l.Text, err, want)
			}
		}
	})
}
