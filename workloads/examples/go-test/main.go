// A store with one node, which keeps each key in a file. Usage: kv ADDRESS DIRECTORY.
package main

import (
	"io"
	"log"
	"net/http"
	"net/url"
	"os"
	"sync"
)

// Held during each request, so that no read sees a write before it is durable.
var disk sync.Mutex

func main() {
	if len(os.Args) != 3 {
		log.Fatal("usage: kv ADDRESS DIRECTORY")
	}
	check(os.MkdirAll(os.Args[2], 0o700))
	check(os.Chdir(os.Args[2]))
	// The previous process may have died just after a rename.
	syncFile(".")

	log.Fatal(http.ListenAndServe(os.Args[1], http.HandlerFunc(serve)))
}

// serve responds to GET /KEY and PUT /KEY.
func serve(response http.ResponseWriter, request *http.Request) {
	key := url.PathEscape(request.URL.Path)
	body, err := io.ReadAll(request.Body)
	if err != nil {
		http.Error(response, err.Error(), http.StatusBadRequest)
		return
	}

	disk.Lock()
	defer disk.Unlock()
	if request.Method == http.MethodPut {
		put(key, body)
		return
	}

	value, err := os.ReadFile(key)
	if os.IsNotExist(err) {
		response.WriteHeader(http.StatusNotFound)
		return
	}
	check(err)
	response.Write(value)
}

func put(key string, value []byte) {
	check(os.WriteFile("new", value, 0o600))
	syncFile("new")

	check(os.Rename("new", key))
	syncFile(".") // Without this sync, a power failure loses the write.
}

func syncFile(name string) {
	file, err := os.Open(name)
	check(err)
	defer file.Close()
	check(file.Sync())
}

// check stops the store after a disk error, which is the only safe thing to do.
func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
