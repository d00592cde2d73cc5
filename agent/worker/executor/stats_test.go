package executor

import (
	"testing"
	"testing/fstest"

	"github.com/docker/docker/api/types/container"
	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
)

func TestCgroupStats(t *testing.T) {
	machine := map[string]string{
		"proc/stat": "cpu  100 0 50 800 50 0 0 0 99 0\n" +
			"cpu0 50 0 25 400 25 0 0 0 0 0\ncpu1 50 0 25 400 25 0 0 0 0 0\nintr 1\n",
		"proc/meminfo": "MemTotal:        1024 kB\n",
		"proc/7/net/dev": "Inter-|   Receive                                                |  Transmit\n" +
			" face |bytes    packets errs drop fifo frame compressed multicast|bytes    packets errs drop fifo colls " +
			"carrier compressed\n" +
			"    lo:      99       9    0    0    0     0          0         0       99       9    0    0    0     " +
			"0       0          0\n" +
			"lodns0:      99       9    0    0    0     0          0         0       99       9    0    0    0     " +
			"0       0          0\n" +
			"  eth0:    1000      10    1    2    0     0          0         0     2000      20    3    4    0     " +
			"0       0          0\n",
	}
	want := container.StatsResponse{
		CPUStats: container.CPUStats{
			CPUUsage:    container.CPUUsage{TotalUsage: 3_000_000},
			SystemUsage: 10e9,
			OnlineCPUs:  2,
		},
		MemoryStats: container.MemoryStats{Usage: 8192, Limit: 65536},
		PidsStats:   container.PidsStats{Current: 3},
		Networks: map[string]container.NetworkStats{"eth0": {
			RxBytes:   1000,
			RxPackets: 10,
			RxErrors:  1,
			RxDropped: 2,
			TxBytes:   2000,
			TxPackets: 20,
			TxErrors:  3,
			TxDropped: 4,
		}},
		BlkioStats: container.BlkioStats{IoServiceBytesRecursive: []container.BlkioStatEntry{
			{Major: 8, Op: "read", Value: 4096}, {Major: 8, Op: "write", Value: 512},
		}},
	}
	for _, c := range []struct {
		name, stat string
		files      map[string]string
	}{
		{"version 1", "total_inactive_file", map[string]string{
			"proc/7/cgroup": "8:pids:/docker/a\n7:blkio:/docker/a\n4:memory:/docker/a\n2:cpu,cpuacct:/docker/a\n" +
				"0::/x\n",
			"sys/fs/cgroup/memory/docker/a/memory.stat": "cache 5\ntotal_inactive_file " +
				"4096\n",
			"sys/fs/cgroup/memory/docker/a/memory.usage_in_bytes": "8192\n",
			"sys/fs/cgroup/memory/docker/a/memory.limit_in_bytes": "65536\n",
			"sys/fs/cgroup/cpuacct/docker/a/cpuacct.usage":        "3000000\n",
			"sys/fs/cgroup/pids/docker/a/pids.current":            "3\n",
			"sys/fs/cgroup/blkio/docker/a/blkio.throttle.io_service_bytes_recursive": "8:0 read 4096\n8:0 write 512\n" +
				"Total 4608\n",
		}},
		{"version 2", "inactive_file", map[string]string{
			"proc/7/cgroup":                       "0::/user/a\n",
			"sys/fs/cgroup/user/a/memory.stat":    "inactive_file 4096\n",
			"sys/fs/cgroup/user/a/memory.current": "8192\n",
			"sys/fs/cgroup/user/a/memory.max":     "65536\n",
			"sys/fs/cgroup/user/a/cpu.stat":       "usage_usec 3000\nuser_usec 1\n",
			"sys/fs/cgroup/user/a/pids.current":   "3\n",
			"sys/fs/cgroup/user/a/io.stat":        "8:0 rbytes=4096 wbytes=512 rios=1\n",
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			root := fstest.MapFS{}
			for _, files := range []map[string]string{machine, c.files} {
				for name, text := range files {
					root[name] = &fstest.MapFile{Data: []byte(text)}
				}
			}
			got, err := CgroupStats(root, 7)
			if err != nil {
				t.Fatal(err)
			}
			if n := got.MemoryStats.Stats[c.stat]; n != 4096 {
				t.Errorf("%s = %d", c.stat, n)
			}
			ignored := cmpopts.IgnoreFields(container.StatsResponse{}, "Read", "MemoryStats.Stats")
			if diff := cmp.Diff(&want, got, ignored); diff != "" {
				t.Error(diff)
			}
		})
	}
	if _, err := CgroupStats(fstest.MapFS{}, 7); err == nil {
		t.Error("a process that is not there has a usage")
	}
}
