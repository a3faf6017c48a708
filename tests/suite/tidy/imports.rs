//! Finds import circles: files of one crate that use each other, directly or through others.
//!
//! A name counts as a use of the file that declares it, not of files that re-export it. So a parent may re-export its
//! children.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fmt;

use super::source::{Code, Import};

/// Files that all depend on each other, and the imports that make them do so.
pub(super) struct Circle {
    pub(super) files: Vec<String>,
    /// User, used file, and the names that are used.
    imports: Vec<(String, String, Vec<String>)>,
}

impl fmt::Display for Circle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "import circle of {} files:", self.files.len())?;
        self.imports
            .iter()
            .try_for_each(|(user, used, names)| write!(f, "\n    {user} uses {used}: {}", names.join(", ")))
    }
}

/// One file's module in the tree of its crate.
struct Module {
    file: String,
    parent: usize,
    children: BTreeMap<String, usize>,
    declared: BTreeSet<String>,
    imports: Vec<Import>,
    /// Paths outside of `use` declarations.
    paths: BTreeSet<Vec<String>>,
}

/// The names that one module uses of another, by both indexes.
type Uses = BTreeMap<(usize, usize), BTreeSet<String>>;

/// The meaning of a path.
#[derive(Clone, Copy)]
enum Target {
    Module(usize),
    /// An item that this module's file declares.
    Item(usize),
}

/// The longest chain of re-exports that is followed.
const REEXPORTS_MAX: usize = 8;

/// The modules of a crate. The first one is its root.
struct Modules(Vec<Module>);

impl Modules {
    /// `files_of` returns where a module's file may be, by the file that declares it and its name.
    fn new(root: &str, sources: &BTreeMap<String, String>, files_of: impl Fn(&str, &str) -> [String; 2]) -> Self {
        let mut modules: Vec<Module> = Vec::new();
        let mut open = VecDeque::from([(root.to_owned(), 0)]);
        while let Some((file, parent)) = open.pop_front() {
            let at = modules.len();
            let code = Code::of(&sources[&file]).without_tests();
            let mut children = BTreeMap::new();
            for name in code.modules() {
                if let Some(child) = files_of(&file, name).into_iter().find(|file| sources.contains_key(file)) {
                    open.push_back((child, at));
                    children.insert(name.to_owned(), at + open.len());
                }
            }
            let (imports, paths) = code.imports_and_paths();
            let declared = code.declared().into_iter().map(str::to_owned).collect();
            modules.push(Module { file, parent, children, declared, imports, paths });
        }
        Self(modules)
    }

    /// The meaning of `path` in module `from`; `None` for other crates.
    fn resolve(&self, from: usize, path: &[String], reexports: usize) -> Option<Target> {
        let (first, rest) = path.split_first()?;
        let module = &self.0[from];
        let is_known = |name: &String| {
            matches!(name.as_str(), "self" | "super")
                || module.children.contains_key(name)
                || module.declared.contains(name)
                || module.imports.iter().any(|import| import.name == *name)
        };
        let start = match first.as_str() {
            "crate" => Target::Module(0),
            name if is_known(first) => self.member(from, name, reexports),
            _ => return None,
        };
        Some(rest.iter().fold(start, |target, name| match target {
            Target::Module(at) => self.member(at, name, reexports),
            item @ Target::Item(_) => item,
        }))
    }

    /// The meaning of `name` behind the path of module `at`.
    fn member(&self, at: usize, name: &str, reexports: usize) -> Target {
        let module = &self.0[at];
        match name {
            "self" => return Target::Module(at),
            "super" => return Target::Module(module.parent),
            _ => {}
        }
        if let Some(child) = module.children.get(name) {
            return Target::Module(*child);
        }
        if reexports == 0 {
            return Target::Item(at);
        }
        if let Some(import) = module.imports.iter().find(|import| import.name == name) {
            return self.resolve(at, &import.path, reexports - 1).unwrap_or(Target::Item(at));
        }
        if module.declared.contains(name) {
            return Target::Item(at);
        }
        let mut globs = module.imports.iter().filter(|import| import.name == "*");
        let of_glob = globs.find_map(|import| match self.resolve(at, &import.path, reexports - 1) {
            Some(Target::Module(other)) if other != at && self.0[other].declared.contains(name) => Some(other),
            _ => None,
        });
        Target::Item(of_glob.unwrap_or(at))
    }

    /// Which modules each module uses, by index, with the names that are used.
    fn uses(&self) -> Uses {
        let mut uses = Uses::new();
        for (at, module) in self.0.iter().enumerate() {
            // A re-export counts only if the file itself uses the name.
            let is_used = |import: &Import| !import.is_public || module.paths.iter().any(|path| path[0] == import.name);
            let imported = module.imports.iter().filter(|import| is_used(import)).map(|import| &import.path);
            for path in imported.chain(&module.paths) {
                if let Some(Target::Item(used)) = self.resolve(at, path, REEXPORTS_MAX)
                    && used != at
                {
                    uses.entry((at, used)).or_default().insert(path.last().unwrap().clone());
                }
            }
        }
        uses
    }

    /// The uses between modules with the same parent. Each module counts with all files in its folder.
    fn uses_of_siblings(&self) -> Uses {
        let from_root = |at: usize| {
            let ancestors = std::iter::successors(Some(at), |at| (*at > 0).then(|| self.0[*at].parent));
            Vec::from_iter(ancestors).into_iter().rev()
        };

        let mut uses = Uses::new();
        for ((user, used), names) in self.uses() {
            if let Some(siblings) = from_root(user).zip(from_root(used)).find(|(user, used)| user != used) {
                uses.entry(siblings).or_default().extend(names);
            }
        }
        uses
    }

    fn circles(&self, uses: &Uses) -> Vec<Circle> {
        let reachable = |from: usize| {
            let mut reached = BTreeSet::new();
            let mut open = vec![from];
            while let Some(at) = open.pop() {
                let next = uses.keys().filter(|(user, _)| *user == at).map(|(_, used)| *used);
                open.extend(next.filter(|used| reached.insert(*used)));
            }
            reached
        };
        let reached: Vec<BTreeSet<usize>> = (0..self.0.len()).map(reachable).collect();
        let circle_of =
            |at: usize| reached[at].iter().copied().filter(|other| reached[*other].contains(&at)).collect::<Vec<_>>();
        let groups: BTreeSet<Vec<usize>> = (0..self.0.len()).map(circle_of).filter(|group| group.len() > 1).collect();
        let name = |at: &usize| self.0[*at].file.clone();
        let circle = |group: Vec<usize>| Circle {
            files: group.iter().map(name).collect(),
            imports: uses
                .iter()
                .filter(|((user, used), _)| group.contains(user) && group.contains(used))
                .map(|((user, used), names)| (name(user), name(used), names.iter().cloned().collect()))
                .collect(),
        };
        groups.into_iter().map(circle).collect()
    }
}

/// All import circles in crates. `files_of` returns where a module's file may be.
pub(super) fn circles(
    sources: &BTreeMap<String, String>,
    is_root: impl Fn(&str) -> bool,
    files_of: impl Fn(&str, &str) -> [String; 2],
) -> Vec<Circle> {
    sources
        .keys()
        .filter(|path| is_root(path))
        .map(|root| Modules::new(root, sources, &files_of))
        .flat_map(|modules| modules.circles(&modules.uses()))
        .collect()
}

/// Each file of the crate at `root` with each file that it names. A path names all files on its way: those that
/// re-export a name, and the one that declares it.
pub(super) fn mentions(
    root: &str,
    sources: &BTreeMap<String, String>,
    files_of: impl Fn(&str, &str) -> [String; 2],
) -> BTreeSet<(String, String)> {
    let modules = Modules::new(root, sources, files_of);
    let mut mentions = BTreeSet::new();
    for (at, module) in modules.0.iter().enumerate() {
        for path in module.imports.iter().map(|import| &import.path).chain(&module.paths) {
            let targets = (1..=path.len()).filter_map(|length| modules.resolve(at, &path[..length], REEXPORTS_MAX));
            for Target::Module(named) | Target::Item(named) in targets {
                mentions.insert((module.file.clone(), modules.0[named].file.clone()));
            }
        }
    }
    mentions
}

/// The circles between modules with the same parent, in the crate at `root`.
pub(super) fn circles_of_siblings(
    root: &str,
    sources: &BTreeMap<String, String>,
    files_of: impl Fn(&str, &str) -> [String; 2],
) -> Vec<Circle> {
    let modules = Modules::new(root, sources, files_of);
    modules.circles(&modules.uses_of_siblings())
}
