// Command ledger counts requests for /add in the file /data/ledger, and answers only when the count is on the disk.
// Every request gets the count.
package main

import (
	"errors"
	"fmt"
	"log"
	"net/http"
	"os"
)

func main() {
	file, err := os.OpenFile("/data/ledger", os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o644)
	if err != nil {
		log.Fatal(err)
	}
	dir, err := os.Open("/data")
	if err != nil {
		log.Fatal(err)
	}
	if err := dir.Sync(); err != nil {
		log.Fatal(err)
	}
	log.Fatal(http.ListenAndServe(":8080", http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		count, err := answer(file, r.URL.Path)
		if err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
			return
		}
		log.Print(r.URL.Path, " ", count) // so that cuts damage the task's log, too
		fmt.Fprint(w, count)
	})))
}

func answer(file *os.File, path string) (count int64, err error) {
	if path == "/add" {
		_, err := file.WriteString(".")
		if err := errors.Join(err, file.Sync()); err != nil {
			return 0, err
		}
	}
	info, err := file.Stat()
	if err != nil {
		return 0, err
	}
	return info.Size(), nil
}
