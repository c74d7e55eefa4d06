// The autoscaler's connection to the daemons.
#pragma once

#include <peerd/autoscale/autoscale_loop.hpp>
#include <peerd/common/options.hpp>

namespace covey {
class peer;
}

namespace peerd {

/// `own`: the peer of the daemon in which the autoscaler runs. Without one it joins as an observer, and throws if no daemon answers.
std::unique_ptr<scaled_cluster> connect_to_cluster(const mesh_options& mesh, covey::peer* own);

}  // namespace peerd
