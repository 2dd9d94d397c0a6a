// An admission webhook that allows every request at once: the least that any webhook costs.
//
//	webhook ADDRESS FILE    FILE has the certificate and its key
package main

import (
	"encoding/json"
	"fmt"
	"log"
	"net/http"
	"os"
)

const allowed = `{"apiVersion":"admission.k8s.io/v1","kind":"AdmissionReview","response":{"uid":%q,"allowed":true}}`

func allow(response http.ResponseWriter, request *http.Request) {
	var review struct{ Request struct{ UID string } }
	if err := json.NewDecoder(request.Body).Decode(&review); err != nil {
		http.Error(response, err.Error(), http.StatusBadRequest)
		return
	}
	response.Header().Set("Content-Type", "application/json")
	fmt.Fprintf(response, allowed, review.Request.UID)
}

func main() {
	log.Fatal(http.ListenAndServeTLS(os.Args[1], os.Args[2], os.Args[2], http.HandlerFunc(allow)))
}
