proves: a token that is no longer valid does not consume its tenant's rate limit
file: node/src/app/admission.rs
find: |2-
          let admission = self.admit_part(principal, action, deadline).await?;
          self.count_request(&admission, RateScope::Leader)?;
replace: |2-
          let limit = kvfleet_api::tenant::RateLimit::DEFAULT_0_2;
          let _ = self.group.rates().try_acquire(principal.claimed_id(), &limit, RateScope::Leader);
          let admission = self.admit_part(principal, action, deadline).await?;
          self.count_request(&admission, RateScope::Leader)?;
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "http::tests::rates::invalid_token"]
