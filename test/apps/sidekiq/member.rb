# Sidekiq on one node of a cluster; see ../cluster_test.py.
require 'sidekiq'
require_relative 'versions'

PORT = Integer(ENV['WEFT_APP_PORT'])

def record(what) = File.write(ENV['WEFT_APP_JOURNAL'], "#{what} #{PORT}\n", mode: 'a')

Sidekiq.configure_client { |config| config.redis = { port: PORT } }
Sidekiq.configure_server do |config|
  config.redis = { port: PORT }
  config.logger.level = Logger::WARN
  config.on(:startup) { record('ready') }
end

class Recording
  include Sidekiq::Worker

  def perform(n)
    record(n)
    sleep 0.002
  end
end

if $PROGRAM_NAME == __FILE__
  exec('sidekiq', '-r', "./#{File.basename(__FILE__)}", '-c', '2') if ARGV.shift == 'work'
  ARGV.each do |n|
    Recording.perform_async(n)
  rescue REDIS_ERROR => e
    warn e.message
    sleep 0.05
    retry
  end
end
