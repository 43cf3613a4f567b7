# A Sidekiq worker and producer with Sentinel settings: see ../sentinel_test.py.
require 'sidekiq'
require_relative 'versions'

password, *ports = ENV['WEFT_APP_SENTINELS'].split
SETTINGS = { url: 'redis://mymaster', role: :master, password: password,
             sentinels: ports.map { |port| { host: '127.0.0.1', port: Integer(port), password: password } } }
Sidekiq.configure_client { |config| config.redis = SETTINGS.dup }
Sidekiq.configure_server { |config| config.redis = SETTINGS.dup }

class Noting
  include Sidekiq::Worker

  def perform(text)
    Sidekiq.redis { |r| r.set('by:sidekiq', text) }
  end
end

if $PROGRAM_NAME == __FILE__
  $stdout.sync = true
  $stdin.each_line(chomp: true) do |line|
    Noting.perform_async(line)
    puts as_map(Sidekiq.redis { |r| r.call('CONFIG', 'GET', 'port') })['port']
  rescue REDIS_ERROR => e
    puts "error: #{e.message}"
  end
end
