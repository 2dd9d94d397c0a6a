# Which rule of the comparison separates two hints; every branch of the ladder at least once.
# best: best non-preferred affinity count; strategy: none unless given; closest: distances of two pairs of
# near nodes (0-1, 2-3).
- {id: "an empty mask never wins", current: null, candidate: {numa: [], preferred: true}, winner: current, rule: empty}
- {id: "the first one", current: null, candidate: {numa: [3], preferred: false}, winner: candidate, rule: only-candidate}
- {id: "preferred", current: {numa: [0], preferred: false}, candidate: {numa: [0, 1], preferred: true}, winner: candidate, rule: preferred}
- {id: "not preferred", current: {numa: [0, 1], preferred: true}, candidate: {numa: [0], preferred: false}, winner: current, rule: preferred}
- {id: "same mask", current: {numa: [1], preferred: true, score: 10}, candidate: {numa: [1], preferred: true, score: 90}, strategy: most-allocated, winner: current, rule: same-mask}
- {id: "narrower", current: {numa: [0, 1], preferred: true, score: 90}, candidate: {numa: [2], preferred: true, score: 10}, strategy: most-allocated, winner: candidate, rule: narrowest}
- {id: "wider", current: {numa: [2], preferred: true}, candidate: {numa: [0, 1], preferred: true}, winner: current, rule: narrowest}
- {id: "lower ids", current: {numa: [1, 2], preferred: true}, candidate: {numa: [0, 3], preferred: true}, winner: current, rule: lowest-id}
- {id: "closer", current: {numa: [0, 2], preferred: true}, candidate: {numa: [2, 3], preferred: true}, closest: true, winner: candidate, rule: closest}
- {id: "farther", current: {numa: [2, 3], preferred: true}, candidate: {numa: [0, 2], preferred: true}, closest: true, winner: current, rule: closest}
- {id: "as close", current: {numa: [2, 3], preferred: true}, candidate: {numa: [0, 1], preferred: true}, closest: true, winner: candidate, rule: lowest-id}
- {id: "fuller", current: {numa: [0], preferred: true, score: 40}, candidate: {numa: [1], preferred: true, score: 41}, strategy: most-allocated, winner: candidate, rule: score}
- {id: "emptier, packing", current: {numa: [1], preferred: true, score: 41}, candidate: {numa: [0], preferred: true, score: 40}, strategy: most-allocated, winner: current, rule: score}
- {id: "emptier, spreading", current: {numa: [0], preferred: true, score: 41}, candidate: {numa: [1], preferred: true, score: 40}, strategy: least-allocated, winner: candidate, rule: score}
- {id: "unscored candidate, packing", current: {numa: [0], preferred: true, score: 41}, candidate: {numa: [1], preferred: true}, strategy: most-allocated, winner: current, rule: lowest-id}
- {id: "unscored candidate, spreading: 0 is not the lowest score", current: {numa: [0], preferred: true, score: 41}, candidate: {numa: [1], preferred: true}, strategy: least-allocated, winner: current, rule: lowest-id}
- {id: "unscored current, packing: 0 is not a score to beat", current: {numa: [0], preferred: true}, candidate: {numa: [1], preferred: true, score: 90}, strategy: most-allocated, winner: current, rule: lowest-id}
- {id: "case 1: narrower", best: 1, current: {numa: [0, 1, 2], preferred: false, score: 1}, candidate: {numa: [2, 3], preferred: false, score: 9}, strategy: least-allocated, winner: candidate, rule: best-non-preferred}
- {id: "case 1: equally wide", best: 1, current: {numa: [0, 1], preferred: false, score: 9}, candidate: {numa: [2, 3], preferred: false, score: 1}, strategy: least-allocated, winner: candidate, rule: score}
- {id: "case 2: other width", best: 2, current: {numa: [0, 1], preferred: false}, candidate: {numa: [0], preferred: false}, winner: current, rule: best-non-preferred}
- {id: "case 2: equally wide", best: 2, current: {numa: [1, 2], preferred: false}, candidate: {numa: [0, 1], preferred: false}, winner: candidate, rule: lowest-id}
- {id: "case 3a", best: 2, current: {numa: [3], preferred: false}, candidate: {numa: [0, 1, 2], preferred: false}, winner: current, rule: best-non-preferred}
- {id: "case 3b", best: 2, current: {numa: [0], preferred: false}, candidate: {numa: [2, 3], preferred: false}, winner: candidate, rule: best-non-preferred}
- {id: "case 3ca", best: 3, current: {numa: [0], preferred: false}, candidate: {numa: [2, 3], preferred: false}, winner: candidate, rule: best-non-preferred}
- {id: "case 3cb", best: 3, current: {numa: [2, 3], preferred: false}, candidate: {numa: [0], preferred: false}, winner: current, rule: best-non-preferred}
- {id: "case 3cc", best: 3, current: {numa: [1, 2], preferred: false}, candidate: {numa: [0, 1], preferred: false}, winner: candidate, rule: lowest-id}
