# Works off the backlogs of Sidekiq 7 or 8. ../test_backlogs.py describes the variables.
gem "sidekiq"
require "sidekiq"
require "sidekiq/api"
require "sidekiq/scheduled"

BACKLOG = Integer(ENV.fetch("BACKLOG"))
# Sidekiq retries and schedules one job at a time.
PART = 200
DAY = 86_400
config = Sidekiq.default_configuration
config.redis = { url: ENV.fetch("REDIS_URL"), network_timeout: 90 }

def equal(found, expected)
  raise "found #{found.inspect}, expected #{expected.inspect}" unless found == expected
end

def fill(set, job, count, score)
  count.times.each_slice(1000) do |batch|
    Sidekiq.redis { |redis| redis.zadd(set.name, batch.flat_map { [score, JSON.generate(job.merge("jid" => SecureRandom.hex(12)))] }) }
  end
end

queue, scheduled, retries, dead = [Sidekiq::Queue, Sidekiq::ScheduledSet, Sidekiq::RetrySet, Sidekiq::DeadSet].map(&:new)
Sidekiq::Client.push_bulk("class" => "Job", "args" => [["x" * 100]] * BACKLOG)
job = queue.first.item
now = Time.now.to_i

fill(scheduled, job, BACKLOG, now + DAY)
fill(scheduled, job, PART, now - DAY)
Sidekiq::Scheduled::Enq.new(config).enqueue_jobs
fill(retries, job, PART, now + DAY)
retries.retry_all
equal([queue, scheduled, retries].map(&:size), [BACKLOG + 2 * PART, BACKLOG, 0])

# The next dead job removes all that are older than six months, in one transaction.
fill(dead, job, BACKLOG, now - 365 * DAY)
fill(dead, job, 9000, now - DAY)
dead.kill(JSON.generate(job))
equal(dead.size, 9001)

equal([queue, scheduled, dead].each(&:clear).map(&:size), [0, 0, 0])
