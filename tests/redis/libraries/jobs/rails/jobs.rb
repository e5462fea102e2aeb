# `ruby jobs.rb JOB` uses one part of Rails as an application would, with the server in REDIS_URL. Debian's packages are in ./root.
Gem.paths = { "GEM_PATH" => (Dir["#{__dir__}/root/usr/{share,lib/*}/rubygems-integration/*"] + Gem.path).join(":") }
$LOAD_PATH.concat(Dir["#{__dir__}/root/usr/lib/{ruby/vendor_ruby,*/ruby/vendor_ruby/*}"])
require "logger"
require "active_support/all"
require "action_dispatch"
require "action_cable"
require "puma"
require "puma/configuration"
require "puma/events"
require "websocket/driver"

REDIS = { url: ENV.fetch("REDIS_URL"), connect_timeout: 90, read_timeout: 90, write_timeout: 90 }.freeze

def equal(found, expected)
  raise "found #{found.inspect}, expected #{expected.inspect}" unless found == expected
end

def open_stores
  # By default, the store treats an error as a miss.
  options = REDIS.merge(error_handler: ->(exception:, **) { raise exception })
  %w[cache other].map { |namespace| ActiveSupport::Cache.lookup_store(:redis_cache_store, namespace: namespace, **options) }
end

def cache_backlog
  cache, other = open_stores
  other.write("kept", "é")
  keys = Array.new(Integer(ENV.fetch("BACKLOG"))) { |number| "page/#{number}" }
  [-> { cache.delete_multi(keys.dup) }, -> { cache.clear }].each do |purge|
    keys.each_slice(1000) { |batch| cache.write_multi(batch.index_with("x" * 100)) }
    equal(cache.redis.dbsize, keys.size + 1)
    purge.call
    equal([cache.redis.dbsize, other.read("kept")], [1, "é"])
  end
end

def cache_store
  cache, other = open_stores
  other.write("kept", "é")
  equal([1, 2].map { |number| cache.fetch("book", expires_in: 1.hour) { { id: number } } }, [{ id: 1 }] * 2)
  equal(%w[book new].map { |key| cache.write(key, 9, unless_exist: true) }, [false, true])
  equal([cache.increment("count", 5, expires_in: 1.hour), cache.decrement("count")], [5, 4])
  pages = (0...1500).to_h { |number| ["page/#{number}", "é" * number] }
  cache.write_multi(pages)
  equal(cache.read_multi(*pages.keys, "missing"), pages)
  cache.delete_matched("page/*")
  equal(cache.read_multi(*pages.keys, "new"), { "new" => 9 })
  cache.write("brief", 1, raw: true, expires_in: 0.05)
  sleep 0.02 while cache.read("brief", raw: true)
  cache.clear
  equal([cache.read("book"), other.read("kept")], [nil, "é"])
end

class RoomChannel < ActionCable::Channel::Base
  def subscribed = stream_from(params[:room])
end

# A WebSocket client that has subscribed to a room.
class Browser
  attr_reader :url

  delegate :write, to: :@socket

  def initialize(port, room)
    @url = "ws://127.0.0.1:#{port}/"
    @socket = TCPSocket.new("127.0.0.1", port)
    @frames = []
    @driver = WebSocket::Driver.client(self)
    @driver.set_header("Origin", "http://127.0.0.1:#{port}")
    @driver.on(:message) { |event| @frames << JSON.parse(event.data) }
    @driver.start
    equal(receive["type"], "welcome")
    @driver.text({ command: "subscribe", identifier: { channel: "RoomChannel", room: room }.to_json }.to_json)
    equal(receive["type"], "confirm_subscription")
  end

  def receive
    @driver.parse(@socket.readpartial(4096)) while @frames.empty?
    frame = @frames.shift
    frame["type"] == "ping" ? receive : frame
  end
end

def action_cable
  config = ActionCable.server.config
  config.cable = REDIS.merge(adapter: "redis").with_indifferent_access
  config.logger = ActiveSupport::TaggedLogging.new(Logger.new($stderr, level: :warn))
  ports = Array.new(2) do
    puma = Puma::Server.new(ActionCable::Server::Base.new(config: config))
    puma.add_tcp_listener("127.0.0.1", 0)
    puma.run
    puma.connected_ports.first
  end
  members = ports.map { |port| Browser.new(port, "tea") }
  outsider = Browser.new(ports.first, "coffee")
  100.times { |number| ActionCable.server.broadcast("tea", { number: number }) }
  ActionCable.server.broadcast("coffee", { text: "é" })
  # A thread pool delivers the messages, in any order.
  members.each { |member| equal(Array.new(100) { member.receive.dig("message", "number") }.sort, (0...100).to_a) }
  equal(outsider.receive["message"], { "text" => "é" })
end

send({ "cache-store" => :cache_store, "cache-backlog" => :cache_backlog, "action-cable" => :action_cable }.fetch(ARGV.first))
