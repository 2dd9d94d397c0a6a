#!/bin/sh
# Stands in for kubectl, beside a directory "site". A shell starts in a tenth of Python's time.
#
# site/pods, site/plugins   the output of the plugin's templates
# site/nodes, site/refused  one per line: the nodes, and the actions that this user may not do
# site/said/KEY.{out,err,code}  the response to exec and logs; KEY is a pod, or a pod and a command
#
# Each call is appended to "calls", and the input of commands to "stdin".
here=${0%/*}
site=$here/site
call=$(printf '%s\037' "$@")
printf '%s\036' "$call" >>"$here/calls"

listed() { grep -qxF -- "$2" "$site/$1"; }

forbid() {
    if listed refused "$1"; then
        echo "Error from server (Forbidden): $2 is forbidden" >&2
        exit 1
    fi
}

while [ "${1#-}" != "$1" ]; do shift; done
output='' subresource='' command='' stdin='' previous='' before=''
for word; do
    case $previous in
    --output) output=${output:-$word} ;;
    --subresource) subresource=" $word" ;;
    esac
    [ "$before" != -- ] || command=${command:-$word}
    [ "$word" != --stdin ] || stdin=1
    before=$previous previous=$word
done

case $output in *'{{define "amounts"}}'*)
    keyword=${output#*'{{range .items}}'}
    exec grep -s "^${keyword%% *} " "$site/said/rollout.out"
    ;;
# All pods can be created and scheduled. e2e/cluster/test_doctor_pods.py runs these templates.
*desiredNumberScheduled* | *ReplicaFailure* | *'{{define "pod"}}'*) exit ;;
esac

case $output in *'{"\t"}{.metadata.name'*)
    forbid "list $2 everywhere" "$2"
    [ ! -e "$site/said/listed $2.out" ] || cat "$site/said/listed $2.out"
    exit
    ;;
esac

case "$1 $2" in
"auth can-i") if listed refused "$3 $4$subresource"; then echo no; else echo yes; fi ;;
"get pods")
    case $output in
    go-template=*) forbid "list pods everywhere" pods && cat "$site/plugins" ;;
    custom-columns=*) echo NAME ;;
    *.state.running*)
        # A container runs if it is ready.
        forbid "list pods" pods && cut -d'|' -f1,4,6,9 "$site/pods" | sed 's/|false|/||/'
        ;;
    *.spec.volumes*)
        # The daemons relay, unless site/refused has "relay".
        if listed refused relay; then volumes=config; else volumes='config relay'; fi
        sed "s/^\([^|]*\)|[^|]*|[^|]*|\([^|]*|[^|]*|\).*/\1|\2 $volumes /" "$site/pods"
        ;;
    *) forbid "list pods" pods && cat "$site/pods" ;;
    esac
    ;;
"get pod")
    case $output in
    json) printf '{"kind": "Pod"}' ;;
    *ownerReferences*) case $word in bare*) ;; *) echo DaemonSet ;; esac ;;
    *.status.*) cat "$site/said/status.out" ;;
    *) cat "$site/said/node.out" ;;
    esac
    ;;
"delete pod")
    # Its successor is redirected again if site/refused has "undo".
    listed refused undo || sed -i "\,/$word|,d" "$site/plugins"
    echo "pod \"$word\" deleted"
    ;;
"get events") forbid "list events" events && cat "$site/said/events.out" ;;
"get validatingwebhookconfigurations")
    if [ -e "$site/said/binding.err" ]; then echo "np|gate.numaplace.io"; else echo "other|example.com"; fi
    ;;
"get nodes")
    forbid "list nodes" nodes
    case $output in *allocatable*) said=$site/said/resources.out ;; *) said=$site/said/labels.out ;; esac
    [ ! -e "$said" ] || cat "$said"
    ;;
"get mutatingwebhookconfigurations" | "get namespaces,pods") ;;
"get mutatingadmissionpolicies") [ ! -e "$site/said/redirections.out" ] || cat "$site/said/redirections.out" ;;
"get daemonsets") forbid "list daemonsets" daemonsets && cat "$site/said/daemonsets.out" ;;
"delete mutatingadmissionpolicy") ;;
"version ") echo "Server Version: v1.37.2" ;;
"label nodes") forbid "patch nodes" nodes ;;
"get "*admissionpolicybindings)
    said=$site/said/${2%%admission*}
    [ -e "$said.out" ] || exit 0
    cat "$said.out" && cat "$said.err" >&2 && [ ! -s "$said.err" ]
    ;;
"get node") listed nodes "$3" ;;
"create --raw")
    [ "${3%\?dryRun=All}" != "$3" ] || { echo "fake kubectl: not a dry run: $*" >&2; exit 1; }
    cat >"$here/binding"
    cat "$site/said/binding.err" >&2
    exit 1
    ;;
"exec --namespace" | "logs --namespace")
    if [ "$1" = logs ]; then forbid "logs pods" logs; else forbid "create pods exec" exec; fi
    if [ "$word" = --cluster-objects ] && listed refused "$word"; then
        echo "numaplace doctor: error: unrecognized arguments: $word" >&2
        exit 2
    fi
    said="$site/said/$4 ${command:-$1}"
    [ -e "$said.code" ] || said=$site/said/$4
    [ -z "$stdin" ] || { cat && echo; } >>"$here/stdin"
    cat "$said.out"
    cat "$said.err" >&2
    read -r code <"$said.code"
    exit "$code"
    ;;
*)
    echo "fake kubectl does not know: $*" >&2
    exit 1
    ;;
esac
