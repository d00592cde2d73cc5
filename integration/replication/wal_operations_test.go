package replication

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"math"
	"net"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
	"github.com/meshswarm/meshswarm/state"
)

// operatedPostgres sets neither `every` nor `wal`. Its first two verbs are left for the image and the version.
const operatedPostgres = `
services:
  db:
    image: %%s
    command: [/ledger, alone, accounts]
    environment: ["VERSION=%%d", "%s"]
    ports: ["%[2]d:%[2]d"]
    volumes: ["data:%s", "%s:/ledger:ro"]
    x-copies: {count: 1, failover: 5s, outside: store}
    deploy:
      labels: {meshswarm.volumes.shared-binds: "true"}
      placement: {constraints: [node.role==worker]}
      update_config: {monitor: 1ms}
      restart_policy: {delay: 100ms}
volumes: {data: }
secrets: {store: {file: store.conf}}
`

// walOperator is the state of TestOperations/WAL.
type walOperator struct {
	*operator
	postgres *postgres
	// mark is the last row that a crash must not lose.
	mark mark
}

// testWALOperations is TestOperations for PostgreSQL with its WAL. After each operation the database is whole, and the
// keeper gets WAL again. A crash goes back no further than the keeper's WAL, and a restore to a time undoes a mistake.
func testWALOperations(t *testing.T, r release) {
	r.ensureImage(t)
	binary := buildLedger(t)
	o := &walOperator{operator: newOperator(t, lab.DockerHost(t), database{
		image: r.image, stack: fmt.Sprintf(operatedPostgres, r.variable(), port, r.mount, binary), port: port,
		increment: incrementPostgres,
	})}
	o.postgres = &postgres{release: r, t: t, ledger: binary, host: o.Socket(1), volume: "shop_data",
		dial: func(ctx context.Context) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, "tcp", fmt.Sprint(lab.Addr(1), ":", port))
		},
		set:    func() (state.VolumeSet, error) { return o.own.VolumeSet(t.Context(), "shop_data") },
		source: o.source,
	}
	all := map[string]func(holder, keeper int){"a dropped table": o.restoreToTime}
	if !skiptest.Once() || *operations > 0 {
		maps.Copy(all, o.all())
		all["a crash"] = o.crashWithWAL
		all["a new volume for a time"] = o.restoreAsNew
		all["a new volume from the store"] = o.restoreFromStore
	}
	o.run(all, func(set state.VolumeSet) {
		o.postgres.check()
		o.mark = o.postgres.awaitWAL(set.Keepers...)
	})
}

func incrementPostgres(conn io.ReadWriter) (int, error) {
	fmt.Fprint(conn, "POST /commit HTTP/1.0\r\nContent-Length: 0\r\n\r\n")
	response, err := io.ReadAll(conn)
	_, body, _ := strings.Cut(string(response), "\r\n\r\n")
	var c commit
	if err == nil {
		err = json.Unmarshal([]byte(body), &c)
	}
	return int(c.Counter), err
}

func (o *walOperator) source(place string) []string {
	if place == state.OffSite {
		return []string{"--outside", filepath.Join(o.Dir, "store.conf")}
	}
	return []string{"--data-dir", o.Data(o.number(place))}
}

func (o *walOperator) crashWithWAL(holder, _ int) { o.crashAfter(holder, int(o.mark.row)) }

// instant is a time, with the range of the counter that a restore to it may show.
type instant struct {
	time     string
	counters [2]int
}

// now returns the present instant. The WAL has been read since the mark, and not yet for any later request.
func (o *walOperator) now() (i instant) {
	o.ledger.with(func() {
		i = instant{time.Now().Format(time.RFC3339Nano), [2]int{int(o.mark.row), o.ledger.acked + o.ledger.unsure}}
	})
	return i
}

func (o *walOperator) keepers() []string {
	return o.await("the set", func(*state.VolumeSet) bool { return true }).Keepers
}

// restoreToTime returns to the instant before a mistake that the keeper has, too. Without the table, the check after
// each operation would fail.
func (o *walOperator) restoreToTime(_, _ int) {
	before := o.now()
	o.postgres.ask("/sql", "DROP TABLE IF EXISTS pgbench_accounts")
	o.postgres.awaitWAL(o.keepers()...)
	o.restoreInPlace(before.counters, "--time", before.time)
}

func (o *walOperator) restoreAsNew(_, _ int) {
	at := o.now()
	o.postgres.awaitWAL(o.keepers()...)
	o.checkNewVolume(at)
}

// restoreFromStore waits for the store's next batch, which has WAL from before and after the instant.
func (o *walOperator) restoreFromStore(_, _ int) {
	at := o.now()
	newest := o.postgres.awaitWAL(state.OffSite)
	o.checkNewVolume(at, o.source(state.OffSite)...)
	o.checkRecovery(o.postgres.newestOf(state.OffSite), newest.row, math.MaxUint64)
}

func (o *walOperator) checkNewVolume(at instant, from ...string) {
	o.On(o.t, 1, append([]string{"volume", "restore", "shop_data", "--time", at.time, "--as", "past"}, from...)...)
	o.checkRecovery([]string{"past"}, uint64(at.counters[0]), uint64(at.counters[1]))
	o.do("volume", "rm", "past")
}

// checkRecovery checks that an export has a prefix of the running database's ledger, with least to most rows.
func (o *walOperator) checkRecovery(export []string, least, most uint64) {
	recovered := o.postgres.recover(export...)
	kept, err := recovered.prefixOf(o.postgres.rows())
	if err != nil || kept != recovered.last() || kept < least || kept > most {
		o.t.Fatalf("%s has the ledger %v, of which %d rows are the holder's; want %d to %d: %v", export, recovered,
			kept, least, most, lab.ErrOr(err))
	}
}
