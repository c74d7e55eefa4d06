// The apps of a daemon: their records, and the remote functions that change them.
#pragma once

#include <peerd/apps/app_server.hpp>
#include <peerd/apps/stored_formats.hpp>

#include <covey/call/context.hpp>
#include <covey/task/scope.hpp>
#include <covey/task/task.hpp>

#include <map>
#include <string>

namespace peerd {

class app_host;
class job_files;
class secret_store;

std::shared_ptr<app_host> make_app_host(job_files& files, const secret_store& secrets, covey::scope& tasks);
/// Serves this daemon's apps until it is asked to stop. Run it in those `tasks`.
covey::task<void> serve_apps(app_host& apps);
/// Closes the ports, and returns at once. Requests in progress continue.
void close_apps(app_host& apps);
/// After that, blocks until the apps' processes have ended.
void wait_for_apps(app_host& apps);

// ---- Remote functions. They need the deploy role, and are called on the app's daemon unless stated otherwise.

/// Starts the build, records it once it listens, and then retires the previous one. An empty `listen` keeps the address, or picks
/// a loopback port.
covey::task<app_record> deploy_app(covey::context& ctx, std::string name, std::string listen, app_build build, bool allow_unauthenticated);
/// Exchanges the current and the previous build in the same way.
covey::task<app_record> roll_back_app(covey::context& ctx, std::string name);
/// Any daemon may be asked if the app's own is gone. Returns false if there is no such app.
covey::task<bool> remove_app(covey::context& ctx, std::string name);
/// Any daemon may be asked. Leaves out arguments and environment.
covey::task<std::map<std::string, app_record>> list_apps(covey::context& ctx);
app_status tell_app_status(covey::context& ctx, const std::string& name);
std::string tell_app_log(covey::context& ctx, const std::string& name);

}  // namespace peerd
