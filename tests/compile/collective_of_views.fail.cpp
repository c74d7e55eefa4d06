// expect: covey: these elements are pointers, views or iterators
#include <covey/group/cpu_group.hpp>

auto share(const covey::cpu_group& group, std::vector<std::string_view>& words) { return group.broadcast(words); }
