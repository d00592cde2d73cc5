// Command counter stands in for redis where only Go is installed: in the demo, and in `make test`. It listens on port
// 6379, and answers the two commands that the examples send, PING and "INCR visits". The number of visits is the size
// of the file /data/visits, so it survives in a volume.
//
// In its container, "/counter health" is the health check.
package main

import (
	"bufio"
	"fmt"
	"io"
	"log"
	"net"
	"os"
	"os/signal"
	"strings"
	"sync"
	"syscall"
	"time"
)

// The commands in redis's protocol, RESP.
const (
	ping = "*1\r\n$4\r\nPING\r\n"
	incr = "*2\r\n$4\r\nINCR\r\n$6\r\nvisits\r\n"
)

func main() {
	run := serve
	if len(os.Args) == 2 && os.Args[1] == "health" {
		run = health
	}
	if err := run(); err != nil {
		log.Fatal(err)
	}
}

func serve() error {
	stop := make(chan os.Signal, 1)
	signal.Notify(stop, syscall.SIGTERM, os.Interrupt)
	go func() { <-stop; os.Exit(0) }()
	if err := os.MkdirAll("/data", 0o755); err != nil {
		return err
	}
	file, err := os.OpenFile("/data/visits", os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o644)
	if err != nil {
		return err
	}
	listener, err := net.Listen("tcp", ":6379")
	if err != nil {
		return err
	}
	for c := (&counter{file: file}); ; {
		conn, err := listener.Accept()
		if err != nil {
			return err
		}
		go c.answer(conn)
	}
}

type counter struct {
	mu   sync.Mutex
	file *os.File
}

// answer answers one command, and closes the connection.
func (c *counter) answer(conn net.Conn) {
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(time.Minute)) // it fails only for a closed connection
	lines := bufio.NewReader(io.LimitReader(conn, int64(len(incr))))
	command := ""
	for command != ping && command != incr {
		line, err := lines.ReadString('\n')
		command += line
		knownSoFar := strings.HasPrefix(ping, command) || strings.HasPrefix(incr, command)
		if err != nil || !knownSoFar {
			fmt.Fprint(conn, "-ERR this stand-in for redis knows only PING and INCR visits\r\n")
			return
		}
	}
	if command == ping {
		fmt.Fprint(conn, "+PONG\r\n")
	} else if n, err := c.count(); err != nil {
		fmt.Fprintf(conn, "-ERR %v\r\n", err)
	} else {
		fmt.Fprintf(conn, ":%d\r\n", n)
	}
}

func (c *counter) count() (int64, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if _, err := c.file.WriteString("."); err != nil {
		return 0, err
	}
	return c.file.Seek(0, io.SeekCurrent)
}

func health() error {
	conn, err := net.Dial("tcp", "127.0.0.1:6379")
	if err != nil {
		return err
	}
	defer conn.Close()
	fmt.Fprint(conn, ping)
	_, err = fmt.Fscanf(conn, "+PONG")
	return err
}
