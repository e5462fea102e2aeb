proves: a candidate without a majority of votes does not become leader (an off-by-one quorum)
file: node/src/raft/network.rs
find: "        self.call(RpcMethod::Vote, request.encode(), &option, RPCTypes::Vote).await"
replace: |2-
          let answer = self.call(RpcMethod::Vote, request.encode(), &option, RPCTypes::Vote).await;
          
          answer.map(|_: VoteResponse<Types>| VoteResponse::new(request.vote, None, true))
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, --nocapture, "raft::tests::simulation::no_seed_breaks_an_invariant"]
environment: {SEEDS: "300"}
minutes: 40
